//! The Secret with a user's token. It belongs to the User resource, and Kubernetes deletes it with the
//! resource.

use super::validate::user_name;
use crate::context::{FIELD_MANAGER, api_code};
use crate::crd::{SaslMechanism, User};
use crate::status::StatusReason;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Resource, ResourceExt};
use serde_json::json;
use std::collections::BTreeMap;

/// The key of the token in the Secret.
const KEY: &str = "token";

/// The Secret of a User resource.
pub(super) struct TokenSecret {
    api: Api<Secret>,
    name: String,
    /// Its version, if it exists.
    version: Option<String>,
    data: BTreeMap<String, ByteString>,
}

impl TokenSecret {
    /// Reads the Secret. The inner error is a Secret that does not belong to the resource: it is never
    /// changed.
    pub async fn find(
        api: Api<Secret>,
        user: &User,
        name: &str,
    ) -> Result<Result<TokenSecret, StatusReason>, kube::Error> {
        let found = match api.get_opt(name).await {
            Err(error) if api_code(&error) == Some(403) => return Ok(Err(forbidden())),
            found => found?,
        };
        let owned = |secret: &Secret| {
            secret.owner_references().iter().any(|owner| Some(&owner.uid) == user.metadata.uid.as_ref())
        };
        if found.as_ref().is_some_and(|secret| !owned(secret)) {
            let why = format!(
                "the Secret {name} exists and is not of this resource: choose another spec.secretName"
            );
            return Ok(Err(StatusReason::new("SecretExists", why)));
        }
        let version = found.as_ref().and_then(ResourceExt::resource_version);
        let data = found.and_then(|secret| secret.data).unwrap_or_default();
        Ok(Ok(TokenSecret { api, name: name.to_owned(), version, data }))
    }

    /// The token in the Secret.
    pub fn token(&self) -> Option<&str> {
        std::str::from_utf8(&self.data.get(KEY)?.0).ok().map(str::trim)
    }

    /// Writes a token and the settings of Kafka's clients, unless the Secret has them. Fails if another client has
    /// created or changed the Secret meanwhile.
    pub async fn write(
        &self,
        user: &User,
        token: &str,
        sasl: Option<SaslMechanism>,
    ) -> Result<(), kube::Error> {
        let mut changes = BTreeMap::new();
        for (key, text) in entries(&user_name(user), token, sasl) {
            let value = text.map(|text| ByteString(text.into_bytes()));
            if value.as_ref() != self.data.get(key) {
                changes.insert(key.to_owned(), value);
            }
        }
        if changes.is_empty() {
            return Ok(());
        }
        if let Some(version) = &self.version {
            let patch = json!({"metadata": {"resourceVersion": version}, "data": changes});
            self.api.patch(&self.name, &PatchParams::default(), &Patch::Merge(patch)).await?;
            return Ok(());
        }
        let data = changes.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        let mut secret = Secret { data: Some(data), ..Secret::default() };
        secret.metadata.name = Some(self.name.clone());
        let label = ("app.kubernetes.io/managed-by".to_owned(), FIELD_MANAGER.to_owned());
        secret.metadata.labels = Some(BTreeMap::from([label]));
        secret.metadata.owner_references = user.owner_ref(&()).map(|owner| vec![owner]);
        self.api.create(&PostParams::default(), &secret).await.map(drop)
    }
}

/// The keys that the operator manages, each with its text if the Secret shall have it.
fn entries(name: &str, token: &str, sasl: Option<SaslMechanism>) -> [(&'static str, Option<String>); 5] {
    let login = sasl.map(|mechanism| match mechanism {
        SaslMechanism::Plain => ("PLAIN", "plain.PlainLoginModule"),
        SaslMechanism::ScramSha256 => ("SCRAM-SHA-256", "scram.ScramLoginModule"),
        SaslMechanism::ScramSha512 => ("SCRAM-SHA-512", "scram.ScramLoginModule"),
    });
    let quoted = name.replace('\\', "\\\\").replace('"', "\\\"");
    let jaas = login.map(|(_, module)| {
        format!(
            "org.apache.kafka.common.security.{module} required username=\"{quoted}\" password=\"{token}\";"
        )
    });
    [
        (KEY, Some(token.to_owned())),
        ("username", login.map(|_| name.to_owned())),
        ("password", login.map(|_| token.to_owned())),
        ("sasl.mechanism", login.map(|(mechanism, _)| mechanism.to_owned())),
        ("sasl.jaas.config", jaas),
    ]
}

fn forbidden() -> StatusReason {
    let why = "the operator may not read Secrets in this namespace: set operator.users in the chart's values";
    StatusReason::new("SecretForbidden", why)
}
