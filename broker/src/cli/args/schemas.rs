//! The flags that name a schema registry.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker_client::security::Tls;
use broker_schemas::{Registry, RegistryUrls};
use clap::Args;
use flotilla_ops::input;

/// A manager relays the console's search to the next broker after 5 s.
const BROKER_TIMEOUT: Duration = Duration::from_secs(3);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_LOGIN_BYTES: u64 = 4 << 10;

/// Where the schemas of records are.
#[derive(Clone, Debug, Args)]
pub struct SchemaArgs {
    /// The URL of a Confluent-compatible schema registry, such as http://HOST:8081, or the URLs of several instances. With
    /// a registry, Avro, Protobuf and JSON Schema records are shown as JSON.
    #[arg(long, value_name = "URL,...")]
    pub schema_registry: Option<RegistryUrls>,
    /// The file with USER:PASSWORD for the schema registry. The registry's URL must begin with https.
    #[arg(long, value_name = "FILE")]
    pub schema_registry_login_file: Option<PathBuf>,
}

impl SchemaArgs {
    /// The registry for a broker's searches, if there is one. Blocks on the disk, and sends nothing.
    ///
    /// # Errors
    /// If the login or the system's certificates cannot be used.
    pub fn load(&self) -> Result<Option<Arc<Registry>>, String> {
        self.open(BROKER_TIMEOUT)
    }

    /// The same for a command, which may be far from the registry.
    pub(in crate::cli) fn load_for_command(&self) -> Result<Option<Arc<Registry>>, String> {
        self.open(COMMAND_TIMEOUT)
    }

    fn open(&self, timeout: Duration) -> Result<Option<Arc<Registry>>, String> {
        let Some(urls) = &self.schema_registry else { return Ok(None) };
        let login = self.schema_registry_login_file.as_deref().map(read_login).transpose()?;
        let tls = || Tls { authorities: None, identity: None }.load().map_err(|why| why.to_string());
        urls.open(login.as_deref(), tls, timeout).map(|registry| Some(Arc::new(registry)))
    }

    /// The flags that mean the same.
    pub(super) fn to_flags(&self) -> impl Iterator<Item = OsString> {
        let login = self.schema_registry_login_file.iter();
        let login = login.flat_map(|file| ["--schema-registry-login-file".into(), file.into()]);
        self.schema_registry.iter().map(|urls| format!("--schema-registry={urls}").into()).chain(login)
    }
}

fn read_login(file: &Path) -> Result<String, String> {
    let text = input::read_text(file, MAX_LOGIN_BYTES);
    let text = text.map_err(|why| format!("cannot read {}: {why}", file.display()))?;
    let login = input::trim(&text);
    if !login.contains(':') || login.contains('\n') {
        return Err(format!("{} must contain USER:PASSWORD on one line", file.display()));
    }
    Ok(login.to_owned())
}
