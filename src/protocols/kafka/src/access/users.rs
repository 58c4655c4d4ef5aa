//! DescribeUserScramCredentials and AlterUserScramCredentials.

use super::check_manager;
use crate::codes;
use crate::session::Call;
use kafka_wire::alter_user_scram_credentials_response::AlterUserScramCredentialsResult as Altered;
use kafka_wire::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult as Described,
};
use kafka_wire::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};
use kafka_wire_core::StrBytes;
use std::collections::BTreeMap;
use thalweg_proto::{ApiError, v1};
use thalweg_types::ErrorCode;
use thalweg_types::access::{Principal, SaltedPassword, ScramMechanism};

/// Kafka's numbers of the mechanisms.
const MECHANISMS: [(i8, ScramMechanism); 2] = [(1, ScramMechanism::Sha256), (2, ScramMechanism::Sha512)];

type Refusal = (i16, Option<StrBytes>);

/// The users who have keys for SCRAM, by their names.
async fn with_keys(call: &Call) -> Result<BTreeMap<String, Vec<CredentialInfo>>, ApiError> {
    let info = |keys: &v1::ScramDescription| {
        let (mechanism, _) = MECHANISMS.into_iter().find(|(_, known)| known.as_str() == keys.mechanism)?;
        Some(message!(CredentialInfo { mechanism, iterations: keys.iterations.try_into().ok()? }))
    };
    let users = call.operations.list_users(v1::ListUsersRequest {}).await?.users;
    let users = users.iter().filter(|user| !user.scram.is_empty());
    Ok(users
        .filter_map(|user| {
            Some((
                user.principal.strip_prefix("user:")?.to_owned(),
                user.scram.iter().filter_map(info).collect(),
            ))
        })
        .collect())
}

pub(crate) async fn describe_users(
    call: &Call,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let users = with_keys(call).await;
    let (error_code, error_message) = codes::of(&users, codes::of_cluster);
    let mut names = Vec::from_iter(request.users.into_iter().flatten().map(|user| user.name.into_string()));
    if names.is_empty() {
        names.extend(users.iter().flat_map(BTreeMap::keys).cloned());
    }
    names.sort();
    let results = names.chunk_by(PartialEq::eq).map(|same| {
        let found = users.as_ref().map(|users| users.get(&same[0]));
        let (error_code, why, credential_infos) = match found {
            Err(_) => (error_code, error_message.clone(), Vec::new()),
            Ok(_) if same.len() > 1 => {
                (codes::DUPLICATE_RESOURCE, Some("the user is named twice".into()), Vec::new())
            }
            Ok(None) => {
                (codes::RESOURCE_NOT_FOUND, Some("the user has no keys for SCRAM".into()), Vec::new())
            }
            Ok(Some(infos)) => (codes::NONE, None, infos.clone()),
        };
        message!(Described {
            user: same[0].as_str().into(),
            error_code,
            error_message: why,
            credential_infos
        })
    });
    let results = results.collect();
    message!(DescribeUserScramCredentialsResponse { error_code, error_message, results })
}

pub(crate) async fn alter_users(
    call: &Call,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let mut wanted: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for one in request.deletions {
        wanted.entry(one.name.into_string()).or_default().push((one.mechanism, None));
    }
    for one in request.upsertions {
        let password = SaltedPassword {
            iterations: one.iterations.try_into().unwrap_or(0),
            salt: one.salt,
            hash: one.salted_password,
        };
        wanted.entry(one.name.into_string()).or_default().push((one.mechanism, Some(password)));
    }
    let users = async { check_manager(call).and(with_keys(call).await) };
    let users = users.await.map_err(|error| (codes::of_cluster(&error), codes::message(&error)));
    let mut results = Vec::new();
    for (name, changes) in wanted {
        let outcome = match &users {
            Ok(users) => alter(call, &name, changes, users.get(&name).map_or(&[], Vec::as_slice)).await,
            Err(refusal) => Err(refusal.clone()),
        };
        let (error_code, error_message) = outcome.err().unwrap_or_default();
        results.push(message!(Altered { user: name.into(), error_code, error_message }));
    }
    message!(AlterUserScramCredentialsResponse { results })
}

/// Makes all changes of one user, or none. `present` describes the user's keys.
async fn alter(
    call: &Call,
    name: &str,
    changes: Vec<(i8, Option<SaltedPassword>)>,
    present: &[CredentialInfo],
) -> Result<(), Refusal> {
    let refused = |code, why: &str| (code, Some(why.into()));
    let user = Principal::user(name).ok().filter(Principal::is_user);
    let user = user.ok_or_else(|| {
        refused(codes::UNACCEPTABLE_CREDENTIAL, "a user's name has 1 to 250 bytes without spaces")
    })?;
    let mut passwords: Vec<(ScramMechanism, _)> = Vec::new();
    for (number, password) in changes {
        let known = MECHANISMS.into_iter().find(|(known, _)| *known == number);
        let (_, mechanism) =
            known.ok_or_else(|| refused(codes::UNSUPPORTED_SASL_MECHANISM, "the mechanism is not known"))?;
        if passwords.iter().any(|(earlier, _)| *earlier == mechanism) {
            return Err(refused(codes::DUPLICATE_RESOURCE, "the mechanism is named twice for the user"));
        }
        match &password {
            None if present.iter().all(|keys| keys.mechanism != number) => {
                return Err(refused(codes::RESOURCE_NOT_FOUND, "the user has no keys for this mechanism"));
            }
            Some(password) if password.hash.len() != mechanism.key_bytes() => {
                return Err(refused(
                    codes::UNACCEPTABLE_CREDENTIAL,
                    "the salted password has the wrong length",
                ));
            }
            _ => passwords.push((mechanism, password)),
        }
    }
    call.operations.set_scram(user, passwords).await.map_err(|error| {
        let is_invalid = error.code == ErrorCode::InvalidRequest;
        (
            if is_invalid { codes::UNACCEPTABLE_CREDENTIAL } else { codes::of_cluster(&error) },
            codes::message(&error),
        )
    })
}
