//! Checks the layers inside of the crates: a module uses only lower layers, and the pure crates use
//! nothing that would make a decision depend on more than its arguments. Comments and string
//! literals do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const CONTROLLER: &str = "crates/controller/src";
const MODEL: &str = "crates/model/src";

/// The modules of the program, with their layers. A module uses strictly lower layers and itself.
const LAYERS: &[(&str, u8)] = &[
    ("src/build", 1),
    ("src/strict_json", 1),
    ("src/ports", 1),
    ("src/own_thread", 1),
    ("src/connection_limiter", 1),
    ("src/driver", 2),
    ("src/adapters", 2),
    ("src/config", 1),
    ("src/command_language", 1),
    ("src/server", 2),
    ("src/node", 3),
    ("src/demo", 4),
    ("src/cli", 5),
];

/// The guard must not share a mistake with the code that it checks. So it uses only these modules
/// of its crate, and counts the votes itself.
const GUARD_MAY_USE: &[&str] = &["guard", "fetch_check", "policy", "timing"];

/// The folders of the program's crates that do I/O. All others are pure.
const WITH_IO: &[&str] = &[
    "crates/kafka_client/",
    "crates/platform/",
    "crates/store/",
    "src/",
];

/// What pure code must not contain.
const IMPURE: &[&str] = &[
    "async",
    "await",
    "tokio",
    "Instant",
    "SystemTime",
    "tanist_kafka_client",
    "tanist_platform",
    "tanist_store",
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
    (
        "crates/kafka_operations/src/",
        &["async", "await"],
        "waits only for the trait `Network`, so the simulator can run this code",
    ),
    (
        "simulations/src/network.rs",
        &["async", "await"],
        "implements the trait `Network` in simulated time",
    ),
    (
        "simulations/src/kafka_runner.rs",
        &["async", "await"],
        "runs asynchronous code of `kafka_operations` in simulated time",
    ),
    (
        "crates/model/src/settings/definition.rs",
        &["std::net"],
        "settings contain addresses",
    ),
];

/// The files and folders of the controller that tell people about incidents, or keep them.
const TELL_OF_INCIDENTS: &[&str] = &[
    "alert_rules/",
    "failover/story.rs",
    "write_outages",
    "requests/status.rs",
    "state/incidents.rs",
    "tests/",
];

#[test]
fn decisions_read_no_incident() {
    let folder = source(CONTROLLER);
    for file in rust_files(&folder) {
        let name = file.strip_prefix(&folder).unwrap().display().to_string();
        let tells = TELL_OF_INCIDENTS.iter().any(|path| name.starts_with(path));
        assert!(
            tells || !reads_incidents(&std::fs::read_to_string(&file).unwrap()),
            "{name} reads an incident: put the fact into `BrokerStatus`"
        );
    }
}

#[test]
fn reads_of_incidents_are_found() {
    assert!(reads_incidents("state\n    .incidents\n    .values()"));
    assert!(reads_incidents("let State { incidents, .. } = state;"));
    assert!(reads_incidents("state.incident_of(broker)"));
    assert!(!reads_incidents("outage.incident // one of the incidents"));
}

/// Declarations of the field and of its module do not count.
fn reads_incidents(text: &str) -> bool {
    let declarations = ["mod incidents;", "pub use incidents::", "pub incidents:"];
    without_comments_and_strings(text)
        .lines()
        .filter(|line| !declarations.iter().any(|start| line.contains(start)))
        .any(|line| contains_word(line, "incidents") || contains_word(line, "incident_of"))
}

#[test]
fn modules_use_only_lower_layers() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = Vec::new();
    for file in program_crates()
        .iter()
        .flat_map(|folder| rust_files(&folder.join("src")))
    {
        let name = file.strip_prefix(root).unwrap().display().to_string();
        let text = std::fs::read_to_string(&file).unwrap();
        found.extend(
            violations(&name, &text)
                .into_iter()
                .map(|what| format!("{name}: {what}")),
        );
    }

    assert!(
        found.is_empty(),
        "{} violations:\n{}",
        found.len(),
        found.join("\n")
    );
}

#[test]
fn guard_uses_neither_the_planner_nor_its_votes() {
    let folder = source("crates/failover/src");
    let modules: BTreeSet<String> = imports("crates/failover/src")
        .keys()
        .map(|file| file.split("::").next().unwrap().to_owned())
        .collect();
    let mut files = rust_files(&folder.join("guard"));
    files.retain(|file| !file.ends_with("tests.rs"));
    files.extend(
        GUARD_MAY_USE
            .iter()
            .map(|module| folder.join(module).with_extension("rs")),
    );

    for file in files {
        let code = without_comments_and_strings(&std::fs::read_to_string(&file).unwrap())
            .replace("super::", "crate::");
        for module in &modules {
            assert!(
                GUARD_MAY_USE.contains(&module.as_str()) || !uses_module(&code, module),
                "{file:?} must not use {module}"
            );
        }
    }
}

#[test]
fn controller_and_model_keep_the_order_of_their_tables() {
    check_table(CONTROLLER);
    check_table(MODEL);
}

fn check_table(folder: &str) {
    let table = std::fs::read_to_string(source(folder).join("lib.rs")).unwrap();
    let rows: Vec<&str> = table
        .lines()
        .filter_map(|line| line.strip_prefix("//! |")?.split('|').next())
        .collect();
    let row_of = |file: &str| {
        let module = file.split("::").next().unwrap();
        let row = rows
            .iter()
            .position(|names| names.contains(&format!("`{module}`")));
        (
            row.unwrap_or_else(|| panic!("add {module} to the table in {folder}/lib.rs")),
            module.to_owned(),
        )
    };

    for (file, imports) in imports(folder) {
        let (own_row, own) = row_of(&file);
        for (row, module) in imports.iter().map(|imported| row_of(imported)) {
            assert!(
                module == own || own_row < row,
                "{folder}: {file} must not use {module}"
            );
        }
    }
}

#[test]
fn controller_has_no_circle_of_imports() {
    check_no_circle(imports(CONTROLLER));
}

#[test]
fn model_has_no_circle_of_imports() {
    // A module such as `kafka::metadata` counts as one with its private files.
    let module = |file: &String| file.split("::").take(2).collect::<Vec<_>>().join("::");
    let mut modules: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (file, imported) in imports(MODEL) {
        let own = module(&file);
        let others = imported.iter().map(module).filter(|other| *other != own);
        modules.entry(own.clone()).or_default().extend(others);
    }
    check_no_circle(modules);
}

fn check_no_circle(mut left: BTreeMap<String, BTreeSet<String>>) {
    // Take away the files that import none of the remaining ones. What is left is in a circle, or
    // imports one.
    while let Some(free) = left
        .keys()
        .find(|file| left[*file].iter().all(|other| !left.contains_key(other)))
        .cloned()
    {
        left.remove(&free);
    }
    assert!(left.is_empty(), "{left:#?}");
}

/// `deny.toml` allows OpenSSL below rdkafka, and cannot tell the program from its tests.
#[test]
fn program_does_not_depend_on_rdkafka() {
    for folder in program_crates() {
        let path = folder.join("Cargo.toml");
        let manifest: toml::Table =
            toml::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
        for name in ["rdkafka", "rdkafka-sys"] {
            assert!(
                manifest["dependencies"].get(name).is_none(),
                "{folder:?} uses {name}"
            );
        }
    }
}

/// Returns the folders of the crates that the program consists of.
fn program_crates() -> Vec<PathBuf> {
    std::fs::read_dir(source("crates"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|folder| !folder.ends_with("measure"))
        .chain([source("simulations"), source("")])
        .collect()
}

fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Returns the files of a crate, such as `alert_rules::tracker`, each with the other ones that it
/// imports.
fn imports(folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let folder = source(folder);
    let module = |file: &Path| {
        file.strip_prefix(&folder)
            .unwrap()
            .with_extension("")
            .display()
            .to_string()
            .replace('/', "::")
    };

    let files: BTreeMap<String, PathBuf> = rust_files(&folder)
        .into_iter()
        .map(|file| (module(&file), file))
        .filter(|(name, _)| !name.contains("tests") && name != "lib")
        .collect();
    let imports = |name: &str, file: &Path| {
        let parent = name
            .rsplit_once("::")
            .map(|(parent, _)| format!("{parent}::"))
            .unwrap_or_default();
        let text = std::fs::read_to_string(file).unwrap();
        let paths = text.lines().filter_map(|line| {
            let sibling = line
                .strip_prefix("use super::")
                .map(|path| format!("{parent}{path}"));
            sibling.or_else(|| line.strip_prefix("use crate::").map(str::to_owned))
        });

        // The longest name is that of the file, and not that of its folder.
        let file_of = |path: String| {
            let path = path.replace(';', "::");
            files
                .keys()
                .rfind(|file| path.starts_with(&format!("{file}::")))
                .cloned()
                .expect(&path)
        };
        paths.map(file_of).collect()
    };

    files
        .iter()
        .map(|(name, file)| (name.clone(), imports(name, file)))
        .collect()
}

#[test]
fn forbidden_imports_are_reported() {
    let check = |name: &str, text: &str, expected: &[&str]| {
        assert_eq!(violations(name, text), expected, "{text}")
    };
    check(
        "src/server/http.rs",
        "use crate::{config::Config, node::Node};",
        &["must not use node"],
    );
    check(
        "src/config.rs",
        "use crate::adapters::peers;",
        &["must not use adapters"],
    );

    check(
        "src/new.rs",
        "",
        &["is in no layer: add it to LAYERS in tests/logic/layers.rs"],
    );
    check(
        "simulations/src/lib.rs",
        "fn now() -> std::time::Instant {}",
        &["`Instant` in a pure crate"],
    );

    check(
        "crates/model/src/basics/time.rs",
        "// An Instant of tokio\nconst TEXT: &str = \"HashMap\";",
        &[],
    );
    check(
        "crates/failover/src/score.rs",
        "fn score() {}\n#[cfg(test)]\nmod tests { use std::fs; }",
        &[],
    );

    check(
        "src/driver.rs",
        "use crate::ports::Consensus;\nasync fn run() {}",
        &[],
    );
}

/// Returns the rules that a file breaks. `name` is its path in the repository.
fn violations(name: &str, text: &str) -> Vec<String> {
    let code = without_comments_and_strings(text);
    let mut found = layer_violations(name, &code);
    // Unit tests stand at the end of a file or in files of their own.
    let is_test = name.contains("tests") || code.contains("#![cfg(test)]");
    let is_pure = !WITH_IO.iter().any(|folder| name.starts_with(folder));
    if is_pure && !is_test {
        let product = code.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
        let excepted = |word: &str| {
            EXCEPTIONS
                .iter()
                .any(|(file, words, _)| name.starts_with(file) && words.contains(&word))
        };
        let impure = IMPURE
            .iter()
            .filter(|word| !excepted(word) && contains_word(product, word));
        found.extend(impure.map(|word| format!("`{word}` in a pure crate")));
    }

    found
}

fn layer_violations(name: &str, code: &str) -> Vec<String> {
    let Some((package, file)) = name.split_once("src/") else {
        return Vec::new();
    };

    let module = file.split(['/', '.']).next().unwrap();
    let in_package = |(path, layer): &(&'static str, u8)| {
        Some((path.strip_prefix(package)?.strip_prefix("src/")?, *layer))
    };
    let layers: Vec<(&str, u8)> = LAYERS.iter().filter_map(in_package).collect();
    if layers.is_empty() || ["lib", "main"].contains(&module) {
        return Vec::new();
    }
    let Some((_, own)) = layers.iter().find(|(other, _)| *other == module) else {
        return vec!["is in no layer: add it to LAYERS in tests/logic/layers.rs".to_owned()];
    };

    let forbidden = layers
        .iter()
        .filter(|(other, layer)| *other != module && own <= layer && uses_module(code, other));
    forbidden
        .map(|(other, _)| format!("must not use {other}"))
        .collect()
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

/// Removes line comments and the contents of strings on one line, which is how this project writes
/// them.
fn without_comments_and_strings(text: &str) -> String {
    let line_of_code = |line: &str| {
        let outside_strings: String = line.replace("\\\"", "").split('"').step_by(2).collect();
        outside_strings
            .split("//")
            .next()
            .unwrap_or_default()
            .to_owned()
            + "\n"
    };
    text.lines().map(line_of_code).collect()
}

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let (folders, files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    let rust = files
        .into_iter()
        .filter(|file| file.extension().is_some_and(|extension| extension == "rs"));
    rust.chain(folders.iter().flat_map(|inner| rust_files(inner)))
        .collect()
}
