//! The parts of `krb5.conf` that a client needs: the default realm, the KDCs, and the realms of hosts.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use tanist_platform::text_file;

const KDC_PORT: u16 = 88;

/// Ends a file that includes itself.
const INCLUDE_DEPTH_MAX: usize = 5;

/// The values of each setting, by its section and its names, such as `["realms", "A.COM", "kdc"]`.
#[derive(Debug, Default)]
pub(super) struct Config(BTreeMap<Vec<String>, Vec<String>>);

impl Config {
    /// Reads a file and those that it includes. Blocks the thread.
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let mut config = Self::default();
        config.add_file(path, 0)?;
        Ok(config)
    }

    pub(super) fn default_realm(&self) -> Option<&str> {
        self.values(&["libdefaults", "default_realm"]).next()
    }

    /// Returns the realm of the longest domain that contains this host, or else the default realm.
    pub(super) fn realm_of(&self, host: &str) -> Option<&str> {
        let parents = host.match_indices('.').filter_map(|(at, _)| host.get(at..));
        let parents = parents.flat_map(|domain| [domain, domain.trim_start_matches('.')]);
        std::iter::once(host)
            .chain(parents)
            .find_map(|domain| self.values(&["domain_realm", domain]).next())
            .or_else(|| self.default_realm())
    }

    /// Returns the addresses of a realm's KDCs, each as `HOST:PORT`.
    pub(super) fn kdcs(&self, realm: &str) -> Vec<String> {
        let with_port = |address: &str| match address.rsplit_once(':') {
            Some((_, port)) if port.parse::<u16>().is_ok() => address.to_owned(),
            _ => format!("{address}:{KDC_PORT}"),
        };
        self.values(&["realms", realm, "kdc"])
            .flat_map(str::split_whitespace)
            .map(with_port)
            .collect()
    }

    fn values<'a>(&'a self, names: &[&str]) -> impl Iterator<Item = &'a str> + use<'a> {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        self.0.get(&names).into_iter().flatten().map(String::as_str)
    }

    fn add_file(&mut self, path: &Path, depth: usize) -> Result<(), String> {
        if depth > INCLUDE_DEPTH_MAX {
            return Err(format!("{} includes itself", path.display()));
        }
        let text = text_file::read(path).map_err(|error| unreadable(path, &error))?;

        let mut names: Vec<String> = Vec::new();
        let mut last_name = "";
        for line in text.lines().map(str::trim) {
            if line.starts_with(['#', ';']) {
                continue;
            }

            if let Some(file) = line.strip_prefix("include ") {
                self.add_file(Path::new(file.trim()), depth + 1)?;
            } else if let Some(folder) = line.strip_prefix("includedir ") {
                self.add_folder(Path::new(folder.trim()), depth + 1)?;
            } else if let Some(section) = line.strip_prefix('[') {
                names = vec![section.trim_end_matches([']', '*']).to_owned()];
            } else if line.starts_with('}') {
                names.pop();
            } else if line == "{" {
                names.push(last_name.to_owned());
            } else if let Some((name, value)) = line.split_once('=') {
                last_name = name.trim();
                names.push(last_name.to_owned());
                let value = value.trim().trim_matches('"');
                if value != "{" {
                    self.0
                        .entry(names.clone())
                        .or_default()
                        .push(value.to_owned());
                    names.pop();
                }
            }
        }
        Ok(())
    }

    /// Adds the files that MIT Kerberos reads in a folder. Their names exclude backups of editors.
    fn add_folder(&mut self, folder: &Path, depth: usize) -> Result<(), String> {
        let entries = std::fs::read_dir(folder).map_err(|error| unreadable(folder, &error))?;
        let mut names: Vec<String> = entries
            .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
            .collect();

        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
        names.retain(|name| {
            name.chars().all(is_plain) || name.ends_with(".conf") && !name.starts_with('.')
        });
        names.retain(|name| !folder.join(name).is_dir());
        names.sort();
        names
            .iter()
            .try_for_each(|name| self.add_file(&folder.join(name), depth))
    }
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    format!("this node cannot read {} ({error})", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn realms_and_kdcs_are_found_in_included_files() {
        let folder = tempfile::tempdir().unwrap();
        let included = folder.path().join("krb5.conf.d");
        std::fs::create_dir_all(included.join("old")).unwrap();
        let realms = "[realms]\r\nA.COM = {\r\n kdc = one\r\n # kdc = old\r\n kdc = [::1]:750\r\n}\r\n\
                      B.COM =\r\n{\r\n kdc = [::2] two\r\n}\r\n";
        std::fs::write(included.join("realms.conf"), realms).unwrap();
        std::fs::write(included.join("realms.conf~"), realms).unwrap();

        let file = folder.path().join("krb5.conf");
        let text = format!(
            "includedir {}\n[libdefaults]\n default_realm = A.COM\n\
             [domain_realm]\n .b.com = B.COM\n old.b.com = A.COM\n",
            included.display()
        );
        std::fs::write(&file, text).unwrap();

        let config = Config::read(&file).unwrap();
        assert_eq!(config.kdcs("A.COM"), ["one:88", "[::1]:750"]);
        assert_eq!(config.kdcs("B.COM"), ["[::2]:88", "two:88"]);
        assert_eq!(
            ["k.eu.b.com", "k.old.b.com", "k.c.com"].map(|host| config.realm_of(host).unwrap()),
            ["B.COM", "A.COM", "A.COM"]
        );

        std::fs::write(&file, format!("include {}", file.display())).unwrap();
        assert!(
            Config::read(&file)
                .unwrap_err()
                .ends_with("includes itself")
        );
    }
}
