//! The JAR files of a Kafka release, which Maven downloads into a cache outside the build
//! directory.
//!
//! Each download goes to a temporary folder, which is renamed when it is complete. A file lock
//! prevents two processes from downloading the same release. A changed `pom.xml` uses a new folder.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use sha2::{Digest, Sha256};

use crate::LabError;

const POM_XML: &str = include_str!("kafka/pom.xml");
const LOG4J2: &str = include_str!("kafka/log4j2.properties");
const RELOAD4J: &str = include_str!("kafka/reload4j.properties");

#[derive(Debug)]
pub(crate) struct Jars {
    /// Such as "4.3.1".
    version: String,
    folder: PathBuf,
}

impl Jars {
    /// Returns the files of a Kafka release, after downloading them if necessary. Blocks the
    /// thread.
    pub(crate) fn ensure(version: &str) -> Result<Self, LabError> {
        let cache = cache_folder()?.join("kafka");
        check_program("java", "-version", "openjdk-25-jre-headless")?;
        fs::create_dir_all(&cache).map_err(LabError::file("make", &cache))?;
        let digest = hex::encode(Sha256::digest(
            [POM_XML, LOG4J2, RELOAD4J].concat().as_bytes(),
        ));
        let name = format!("{version}-{}", digest.get(..12).unwrap_or(&digest));
        let jars = Self {
            version: version.to_owned(),
            folder: cache.join(&name),
        };

        if !jars.folder.is_dir() {
            let lock_path = cache.join(format!("{name}.lock"));
            let lock = File::create(&lock_path).map_err(LabError::file("make", &lock_path))?;
            lock.lock().map_err(LabError::file("lock", &lock_path))?;
            // Another process may have downloaded the release while this one waited for the lock.
            if !jars.folder.is_dir() {
                jars.download(&cache.join(format!("{name}.part")))?;
            }
        }

        Ok(jars)
    }

    pub(crate) fn java_arguments(&self) -> [String; 3] {
        let (option, file) = if self.is_3x() {
            ("log4j.configuration", "reload4j.properties")
        } else {
            ("log4j2.configurationFile", "log4j2.properties")
        };
        [
            format!("-D{option}=file:{}", self.folder.join(file).display()),
            "-cp".to_owned(),
            self.folder.join("libs").join("*").display().to_string(),
        ]
    }

    fn is_3x(&self) -> bool {
        self.version.starts_with("3.")
    }

    /// Downloads the release into `part` and renames it. The caller holds the lock.
    fn download(&self, part: &Path) -> Result<(), LabError> {
        check_program("mvn", "-v", "maven")?;
        if part.exists() {
            fs::remove_dir_all(part).map_err(LabError::file("clear", part))?;
        }

        fs::create_dir_all(part).map_err(LabError::file("make", part))?;
        for (name, text) in [
            ("pom.xml", POM_XML),
            ("log4j2.properties", LOG4J2),
            ("reload4j.properties", RELOAD4J),
        ] {
            fs::write(part.join(name), text).map_err(LabError::file("write", part.join(name)))?;
        }

        eprintln!(
            "Downloading Kafka {} from Maven Central (50 MB). This takes about a minute.",
            self.version
        );
        let profile = if self.is_3x() { "reload4j" } else { "log4j2" };
        let output = Command::new("mvn")
            .args(["-q", "-B", "-f"])
            .arg(part.join("pom.xml"))
            .args(["-P", profile, &format!("-Dkafka.version={}", self.version)])
            .arg("dependency:copy-dependencies")
            .arg(format!("-DoutputDirectory={}", part.join("libs").display()))
            .arg("-DincludeScope=runtime")
            .stdin(Stdio::null())
            .output()
            .map_err(|source| LabError::ProgramMissing {
                program: "mvn",
                package: "maven",
                source,
            })?;

        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stdout);
            let from = text
                .char_indices()
                .rev()
                .nth(OUTPUT_CHARS_MAX)
                .map_or(0, |(at, _)| at);
            let tail = text.get(from..).unwrap_or_default();
            return Err(LabError::Jars {
                version: self.version.clone(),
                output: tail.to_owned(),
            });
        }

        fs::rename(part, &self.folder).map_err(LabError::file("rename", part))
    }
}

/// Enough to show Maven's error and its first causes.
const OUTPUT_CHARS_MAX: usize = 2_000;

fn check_program(
    program: &'static str,
    argument: &str,
    package: &'static str,
) -> Result<(), LabError> {
    Command::new(program)
        .arg(argument)
        .stdin(Stdio::null())
        .output()
        .map(|_| ())
        .map_err(|source| LabError::ProgramMissing {
            program,
            package,
            source,
        })
}

#[expect(
    clippy::disallowed_methods,
    reason = "the user's cache folder depends on environment variables"
)]
pub(super) fn cache_folder() -> Result<PathBuf, LabError> {
    let base = std::env::var("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .or_else(|_| std::env::var("HOME").map(|home| Path::new(&home).join(".cache")))
        .map_err(|source| LabError::File {
            action: "find",
            path: PathBuf::from("the user's cache folder (neither XDG_CACHE_HOME nor HOME is set)"),
            source: io::Error::new(io::ErrorKind::NotFound, source),
        })?;
    Ok(base.join("tanist"))
}
