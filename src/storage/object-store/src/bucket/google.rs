//! Reads and checks Google's credentials.

use super::SettingError;
use super::settings::Settings;
use serde_json::{Map, Value};
use std::fmt::Display;

/// The setting with the JSON of a service account's key.
const KEY: &str = "google_service_account_key";
/// The settings with the path of a file with credentials. The first one that is set counts.
pub(super) const KEY_FILES: [&str; 2] = ["google_service_account", "google_application_credentials"];

/// The supported types of credentials.
#[derive(PartialEq, Eq)]
enum CredentialType {
    ServiceAccount,
    /// The login of a user, which `gcloud` writes.
    AuthorizedUser,
}

/// Checks the type of the credentials, if there are any. Replaces the path of a service account's key by the
/// file's text, because `object_store` reads only UTF-8 without a byte-order mark.
pub(super) fn load_key(settings: &mut Settings) -> Result<(), SettingError> {
    if let Some(json) = settings.get(KEY) {
        return credential_type(json).map(drop);
    }
    let Some(path) = KEY_FILES.iter().find_map(|key| settings.get(key)) else { return Ok(()) };
    let unreadable = |error: &dyn Display| {
        SettingError(format!("cannot read the file with Google's credentials: {error}"))
    };
    let bytes = std::fs::read(path).map_err(|error| unreadable(&error))?;
    let json = thalweg_tls::decode_text(&bytes).map_err(|error| unreadable(&error))?;
    // `object_store` accepts a user's login only as a path.
    if credential_type(&json)? == CredentialType::ServiceAccount {
        settings.set_default(KEY, &json);
        for key in KEY_FILES {
            settings.remove(key);
        }
    }
    Ok(())
}

fn credential_type(json: &str) -> Result<CredentialType, SettingError> {
    // The parser's error could quote the key.
    let fields = serde_json::from_str::<Map<String, Value>>(json)
        .map_err(|_| SettingError("Google's credentials must be a JSON object".to_owned()))?;
    match fields.get("type").and_then(Value::as_str) {
        None | Some("service_account") => Ok(CredentialType::ServiceAccount),
        Some("authorized_user") => Ok(CredentialType::AuthorizedUser),
        Some(other) => Err(SettingError(format!(
            "Google's credentials of the type {other} are not supported; use the key of a service account, \
            or the identity of the pod or the machine"
        ))),
    }
}
