//! MIT's KDC, for clusters whose listeners use Kerberos.
//!
//! The brokers and Tanist's nodes are in [`REALM`], which trusts the users of [`OTHER_REALM`]. The
//! folder of the cluster's secrets gets `krb5.conf`, and the keytabs `kafka`, `tanist` and `other`.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::process::{Process, ProcessSpawner};
use crate::reserved_port::ReservedPort;
use crate::secrets::USER;
use crate::wait::Wait;
use crate::{Cluster, LabError};

pub const REALM: &str = "LAB.TEST";
pub const OTHER_REALM: &str = "OTHER.TEST";

/// Short, so that a test sees tickets expire.
pub const TICKET_LIFETIME: Duration = Duration::from_secs(40);
/// How long brokers still accept a ticket that has expired.
pub const CLOCK_SKEW: Duration = Duration::from_secs(5);

/// Where Debian installs the programs. That folder is not on the path of ordinary users.
const PROGRAMS: &str = "/usr/sbin";
const START_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(crate) struct Kdc {
    folder: PathBuf,
    port: ReservedPort,
    process: Mutex<Option<Process>>,
}

impl Kdc {
    /// Creates the realms and the keytabs. Does not start the KDC.
    pub(crate) fn create(folder: PathBuf) -> Result<Self, LabError> {
        let kdc = Self {
            folder,
            port: ReservedPort::any()?,
            process: Mutex::default(),
        };
        let file = kdc.config_file();
        fs::write(&file, kdc.config()).map_err(LabError::file("write", &file))?;

        for realm in [REALM, OTHER_REALM] {
            kdc.run("kdb5_util", &["-r", realm, "-P", "lab", "create", "-s"])?;
            kdc.administer(
                realm,
                &format!("addprinc -pw trust krbtgt/{REALM}@{OTHER_REALM}"),
            )?;
        }
        for (realm, principal, keytab) in [
            (REALM, "kafka/localhost", "kafka"),
            (REALM, USER, "tanist"),
            (OTHER_REALM, USER, "other"),
        ] {
            let keytab = kdc.folder.join(format!("{keytab}.keytab"));
            kdc.administer(
                realm,
                &format!("addprinc +requires_preauth -randkey {principal}"),
            )?;
            kdc.administer(realm, &format!("ktadd -k {} {principal}", keytab.display()))?;
        }
        Ok(kdc)
    }

    pub(crate) fn config_file(&self) -> PathBuf {
        self.folder.join("krb5.conf")
    }

    /// Starts the KDC, and waits until it listens.
    pub(crate) async fn start(&self, spawner: &ProcessSpawner) -> Result<(), LabError> {
        let mut program = self.command("krb5kdc");
        program.extend(["-n", "-r", REALM, "-r", OTHER_REALM].map(str::to_owned));
        let process = spawner.spawn("krb5kdc", &program, &self.folder.join("kdc.log"))?;

        let wait = Wait::begin("the KDC to listen", START_TIMEOUT);
        while TcpStream::connect(self.port.address()).is_err() {
            wait.pause(Duration::from_millis(50), || process.log_tail())
                .await?;
        }
        self.set_process(Some(process));
        Ok(())
    }

    fn set_process(&self, process: Option<Process>) {
        *self.process.lock().unwrap_or_else(PoisonError::into_inner) = process;
    }

    /// Returns the settings of the KDC and of its clients.
    fn config(&self) -> String {
        let address = self.port.address();
        let realms = [REALM, OTHER_REALM].map(|realm| {
            let files = self.folder.join(realm);
            format!(
                "{realm} = {{\n kdc = {address}\n database_name = {0}\n key_stash_file = {0}.stash\n \
                 max_life = {1}s\n}}\n",
                files.display(),
                TICKET_LIFETIME.as_secs()
            )
        });
        format!(
            "[libdefaults]\ndefault_realm = {REALM}\nclockskew = {}\nudp_preference_limit = 1\n\
             [kdcdefaults]\nkdc_listen = \"\"\nkdc_tcp_listen = {address}\n\
             [logging]\nkdc = STDERR\n[realms]\n{}",
            CLOCK_SKEW.as_secs(),
            realms.concat()
        )
    }

    fn administer(&self, realm: &str, query: &str) -> Result<(), LabError> {
        let words: Vec<&str> = ["-r", realm].into_iter().chain(query.split(' ')).collect();
        self.run("kadmin.local", &words)
    }

    /// Returns the words that run a program of MIT Kerberos with only the lab's settings.
    fn command(&self, program: &str) -> Vec<String> {
        vec![
            "env".to_owned(),
            format!("KRB5_CONFIG={}", self.config_file().display()),
            "KRB5_KDC_PROFILE=/dev/null".to_owned(),
            Path::new(PROGRAMS).join(program).display().to_string(),
        ]
    }

    fn run(&self, program: &'static str, arguments: &[&str]) -> Result<(), LabError> {
        if !Path::new(PROGRAMS).join(program).exists() {
            return Err(LabError::Skipped(format!(
                "{program} is missing (Debian: apt-get install krb5-kdc krb5-admin-server)"
            )));
        }

        let output = Command::new("env")
            .args(self.command(program))
            .args(arguments)
            .output();
        let output = output.map_err(LabError::socket(format!("run {program}")))?;
        if output.status.success() {
            return Ok(());
        }
        Err(LabError::Command {
            command: format!("{program} {}", arguments.join(" ")),
            output: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }
}

impl Cluster {
    /// Kills the KDC.
    pub fn stop_kdc(&self) -> Result<(), LabError> {
        self.kdc()?.set_process(None);
        Ok(())
    }

    /// Starts the KDC again, and waits until it listens.
    pub async fn start_kdc(&self) -> Result<(), LabError> {
        self.kdc()?.start(&self.spawner).await
    }

    /// Runs a query of `kadmin` in [`REALM`], such as `delprinc tanist`.
    pub fn kadmin(&self, query: &str) -> Result<(), LabError> {
        self.kdc()?.administer(REALM, query)
    }

    fn kdc(&self) -> Result<&Kdc, LabError> {
        let usage = "this cluster has no KDC; let a node authenticate with GSSAPI";
        self.kdc
            .as_ref()
            .ok_or_else(|| LabError::Usage(usage.to_owned()))
    }
}
