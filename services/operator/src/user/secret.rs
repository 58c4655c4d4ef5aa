//! The Secret with a user's token. It belongs to the User resource, and Kubernetes deletes it with the
//! resource.

use crate::context::{FIELD_MANAGER, api_code};
use crate::crd::User;
use crate::status::StatusReason;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Resource, ResourceExt};
use serde_json::json;
use std::collections::BTreeMap;
use thalweg_core::access::token_id;

/// The key of the token in the Secret.
const KEY: &str = "token";

/// The Secret of a User resource.
pub(super) struct TokenSecret {
    api: Api<Secret>,
    name: String,
    /// Its version, if it exists.
    version: Option<String>,
    /// The id of the token in it.
    pub token_id: Option<String>,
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
        let text = found.as_ref().and_then(|secret| secret.data.as_ref()?.get(KEY));
        let text = text.and_then(|ByteString(bytes)| std::str::from_utf8(bytes).ok());
        let token_id = text.and_then(|text| token_id(text.trim())).map(str::to_owned);
        let version = found.and_then(|secret| secret.resource_version());
        Ok(Ok(TokenSecret { api, name: name.to_owned(), version, token_id }))
    }

    /// Writes a token. Fails if another client has created or changed the Secret meanwhile.
    pub async fn write(&self, user: &User, token: String) -> Result<(), kube::Error> {
        let data = BTreeMap::from([(KEY.to_owned(), ByteString(token.into_bytes()))]);
        if let Some(version) = &self.version {
            let patch = json!({"metadata": {"resourceVersion": version}, "data": data});
            self.api.patch(&self.name, &PatchParams::default(), &Patch::Merge(patch)).await?;
            return Ok(());
        }
        let mut secret = Secret { data: Some(data), ..Secret::default() };
        secret.metadata.name = Some(self.name.clone());
        let label = ("app.kubernetes.io/managed-by".to_owned(), FIELD_MANAGER.to_owned());
        secret.metadata.labels = Some(BTreeMap::from([label]));
        secret.metadata.owner_references = user.owner_ref(&()).map(|owner| vec![owner]);
        self.api.create(&PostParams::default(), &secret).await.map(drop)
    }
}

fn forbidden() -> StatusReason {
    let why = "the operator may not read Secrets in this namespace: set operator.users in the chart's values";
    StatusReason::new("SecretForbidden", why)
}
