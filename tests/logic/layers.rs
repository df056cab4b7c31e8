//! Checks the layers of `src/`: a module uses only lower layers, and the pure layers use nothing that would make a
//! decision depend on more than its arguments. Comments and string literals do not count.

use std::path::{Path, PathBuf};

/// The layer of each module in `src/`. A module uses strictly lower layers and itself.
const LAYERS: &[(&str, u8)] = &[
    ("model", 0),
    ("decide", 1),
    ("render", 1),
    ("kafka", 1),
    ("control", 2),
    ("consensus", 2),
    ("monitor", 2),
    ("chat", 2),
    ("sim", 3),
    ("ports", 3),
    ("driver", 4),
    ("adapters", 4),
    ("lab", 5),
    ("config", 6),
    ("api", 6),
    ("app", 7),
    ("main", 8),
];

/// Modules that must not use another one although it is in a lower layer: (user, used).
const FORBIDDEN: &[(&str, &str)] =
    &[("config", "adapters"), ("api", "adapters"), ("config", "lab"), ("api", "lab"), ("app", "lab"), ("main", "lab")];

/// Layers below this one are pure.
const FIRST_IMPURE_LAYER: u8 = 4;

/// What pure code must not contain.
const IMPURE: &[&str] = &[
    "async",
    "await",
    "tokio",
    "Instant",
    "SystemTime",
    "tracing",
    "println",
    "eprintln",
    "HashMap",
    "HashSet",
    "rand",
    "f32",
    "f64",
    "std::env",
    "std::fs",
    "std::net",
    "std::process",
    "std::thread",
];

/// Pure files and folders that may use an impure word, with the reason.
const EXCEPTIONS: &[(&str, &[&str], &str)] = &[
    ("kafka/", &["async", "await"], "waits only for the trait `Network`, so the simulator can run this code"),
    ("sim/network.rs", &["async", "await"], "implements the trait `Network` in simulated time"),
    ("sim/kafka_runner.rs", &["async", "await"], "runs asynchronous code of `kafka` in simulated time"),
    ("model/places.rs", &["std::net"], "addresses only tell the machines apart"),
    ("model/canonical_json/encode.rs", &["f32", "f64"], "serde requires the methods; they return an error"),
    ("model/canonical_json/key.rs", &["f32", "f64"], "serde requires the methods; they return an error"),
];

#[test]
fn modules_use_only_lower_layers() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut found = Vec::new();
    for file in rust_files(&src) {
        let name = file.strip_prefix(&src).unwrap().display().to_string();
        // `lib.rs` declares all modules.
        if name != "lib.rs" {
            let text = std::fs::read_to_string(&file).unwrap();
            found.extend(violations(&name, &text).into_iter().map(|what| format!("{name}: {what}")));
        }
    }
    assert!(found.is_empty(), "{} violations:\n{}", found.len(), found.join("\n"));
}

#[test]
fn forbidden_imports_are_reported() {
    let check = |name: &str, text: &str, expected: &[&str]| assert_eq!(violations(name, text), expected, "{text}");
    check("decide/plan.rs", "use crate::{model::Plan, control::Controller};", &["decide must not use control"]);
    check("config/mod.rs", "use crate::adapters::clock;", &["config must not use adapters"]);
    check("new/mod.rs", "", &["new is in no layer: add it to LAYERS in tests/logic/layers.rs"]);
    check("sim/mod.rs", "fn now() -> std::time::Instant {}", &["`Instant` in a pure layer"]);
    check("model/time.rs", "// An Instant of tokio\nconst TEXT: &str = \"HashMap\";", &[]);
    check("decide/score.rs", "fn score() {}\n#[cfg(test)]\nmod tests { use std::fs; }", &[]);
    check("driver.rs", "use crate::control::Controller;\nasync fn run() {}", &[]);
}

/// Returns the rules that a file of `src/` breaks.
fn violations(name: &str, text: &str) -> Vec<String> {
    let module = name.split(['/', '.']).next().unwrap();
    let Some(layer) = layer_of(module) else {
        return vec![format!("{module} is in no layer: add it to LAYERS in tests/logic/layers.rs")];
    };
    let code = without_comments_and_strings(text);
    let mut found = Vec::new();
    for (other, other_layer) in LAYERS {
        let allowed = *other == module || (*other_layer < layer && !FORBIDDEN.contains(&(module, other)));
        if !allowed && uses_module(&code, other) {
            found.push(format!("{module} must not use {other}"));
        }
    }
    // Unit tests stand at the end of a file or in files of their own.
    let is_test = name.contains("tests") || code.contains("#![cfg(test)]");
    if layer < FIRST_IMPURE_LAYER && !is_test {
        let product = code.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
        let excepted =
            |word: &str| EXCEPTIONS.iter().any(|(file, words, _)| name.starts_with(file) && words.contains(&word));
        let impure = IMPURE.iter().filter(|word| !excepted(word) && contains_word(product, word));
        found.extend(impure.map(|word| format!("`{word}` in a pure layer")));
    }
    found
}

fn layer_of(module: &str) -> Option<u8> {
    LAYERS.iter().find(|(name, _)| *name == module).map(|(_, layer)| *layer)
}

/// Returns whether the code names `crate::module`, also in braces: `use crate::{a, module::B}`.
fn uses_module(code: &str, module: &str) -> bool {
    contains_word(code, &format!("crate::{module}"))
        || code.split("crate::{").skip(1).any(|group| {
            let group = group.split(';').next().unwrap_or_default();
            contains_word(group, &format!("{module}::"))
        })
}

/// Returns whether `word` stands in `code` and is not a part of a longer name.
fn contains_word(code: &str, word: &str) -> bool {
    let in_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    code.match_indices(word).any(|(start, _)| {
        let before = code[..start].chars().next_back();
        let after = code[start + word.len()..].chars().next();
        !before.is_some_and(in_name) && (word.ends_with(':') || !after.is_some_and(in_name))
    })
}

/// Removes line comments and the contents of strings on one line, which is how this project writes them.
fn without_comments_and_strings(text: &str) -> String {
    let line_of_code = |line: &str| {
        let outside_strings: String = line.replace("\\\"", "").split('"').step_by(2).collect();
        outside_strings.split("//").next().unwrap_or_default().to_owned() + "\n"
    };
    text.lines().map(line_of_code).collect()
}

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let (folders, files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    let rust = files.into_iter().filter(|file| file.extension().is_some_and(|extension| extension == "rs"));
    rust.chain(folders.iter().flat_map(|inner| rust_files(inner))).collect()
}
