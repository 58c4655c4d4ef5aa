//! Names the credentials that `object_store` does not support.
//!
//! It would ignore them, and use the identity of the machine. That fails with a misleading error, or works
//! with permissions that the user has not chosen.

use super::settings::{Environment, Settings};
use super::{Cloud, SettingError};
use std::fs;
use std::path::Path;

/// The kinds of credentials of one cloud.
struct Kinds {
    /// The supported kinds, each with all the settings that it needs.
    supported: &'static [&'static [&'static str]],
    /// The variables of the kinds that are not supported.
    unsupported: &'static [&'static str],
    /// Variables that are only a part of a supported kind.
    partial: &'static [&'static str],
    /// The supported kinds, for an error message.
    advice: &'static str,
}

const S3: Kinds = Kinds {
    supported: &[
        &["aws_access_key_id", "aws_secret_access_key"],
        &["aws_role_arn", "aws_web_identity_token_file"],
        &["aws_container_credentials_relative_uri"],
        &["aws_container_credentials_full_uri", "aws_container_authorization_token_file"],
    ],
    unsupported: &[
        "AWS_PROFILE",
        "AWS_DEFAULT_PROFILE",
        "AWS_SHARED_CREDENTIALS_FILE",
        "AWS_CONFIG_FILE",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN",
        "AWS_ACCESS_KEY",
        "AWS_SECRET_KEY",
    ],
    partial: &[
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AWS_SESSION_TOKEN",
        "AWS_ROLE_ARN",
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    ],
    advice: "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE",
};

const AZURE: Kinds = Kinds {
    supported: &[
        &["azure_storage_account_key"],
        &["azure_storage_sas_key"],
        &["azure_storage_token"],
        &["azure_credential_type"],
        &["azure_storage_client_id", "azure_storage_tenant_id", "azure_storage_client_secret"],
        &["azure_storage_client_id", "azure_storage_tenant_id", "azure_federated_token_file"],
    ],
    unsupported: &[
        "AZURE_STORAGE_CONNECTION_STRING",
        "AZURE_STORAGE_KEY",
        "AZURE_CLIENT_CERTIFICATE_PATH",
        "AZURE_PASSWORD",
    ],
    partial: &["AZURE_CLIENT_SECRET", "AZURE_FEDERATED_TOKEN_FILE"],
    advice: "AZURE_STORAGE_ACCOUNT_KEY, or AZURE_STORAGE_SAS_TOKEN, or AZURE_CLIENT_ID, AZURE_TENANT_ID and \
        AZURE_CLIENT_SECRET",
};

const GOOGLE: Kinds = Kinds {
    supported: &[
        &["google_service_account_key"],
        &["google_service_account"],
        &["google_application_credentials"],
        &["google_bearer_token"],
    ],
    unsupported: &["GOOGLE_CREDENTIALS", "GOOGLE_OAUTH_ACCESS_TOKEN", "GOOGLE_IMPERSONATE_SERVICE_ACCOUNT"],
    partial: &[],
    advice: "GOOGLE_SERVICE_ACCOUNT_KEY or GOOGLE_APPLICATION_CREDENTIALS",
};

/// Fails if the environment has credentials, but none that can be used. Logs those that are left unused.
pub(super) fn check(
    cloud: Cloud,
    settings: &Settings,
    environment: &Environment,
) -> Result<(), SettingError> {
    let kinds = match cloud {
        Cloud::S3 => S3,
        Cloud::Azure => AZURE,
        Cloud::Google => GOOGLE,
    };
    let first_set =
        |names: &[&'static str]| names.iter().copied().find(|name| environment.get(name).is_some());
    if kinds.supported.iter().any(|keys| keys.iter().all(|key| settings.get(key).is_some())) {
        if let Some(variable) = first_set(kinds.unsupported) {
            tracing::warn!(variable, "this kind of credential is not supported; the other one is used");
        }
        return check_token_file(settings);
    }
    let advice = format!("set {}, or unset it to use the identity of the machine", kinds.advice);
    if let Some(name) = first_set(kinds.unsupported) {
        return Err(SettingError(format!("{name} is not supported; {advice}")));
    }
    if let Some(name) = first_set(kinds.partial) {
        return Err(SettingError(format!("{name} is only a part of a credential; {advice}")));
    }
    if cloud == Cloud::S3 && environment.get("HOME").is_some_and(|home| Path::new(home).join(".aws").exists())
    {
        tracing::warn!(
            "the profiles in ~/.aws (keys, SSO, credential_process) are not supported; the role of the \
            machine is used"
        );
    }
    Ok(())
}

/// Checks the token of EKS Pod Identity, which is sent as a header exactly as the file has it.
fn check_token_file(settings: &Settings) -> Result<(), SettingError> {
    let Some(path) = settings.get("aws_container_authorization_token_file") else { return Ok(()) };
    if fs::read_to_string(path).is_ok_and(|token| token.contains(char::is_control)) {
        let message = "the file in AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE must not contain a line break";
        return Err(SettingError(message.to_owned()));
    }
    Ok(())
}
