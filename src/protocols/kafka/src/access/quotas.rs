//! DescribeClientQuotas and AlterClientQuotas. Only users have quotas, and the default user stands for everyone.

use super::check_manager;
use crate::codes;
use crate::session::Call;
use kafka_wire::alter_client_quotas_request::EntryData as Alteration;
use kafka_wire::describe_client_quotas_request::ComponentData;
use kafka_wire::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_wire::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, alter_client_quotas_response as altered,
};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{MIN_BYTE_RATE, Principal};

const USER: &str = "user";
const BYTES_IN: &str = "producer_byte_rate";
const BYTES_OUT: &str = "consumer_byte_rate";

// How a filter matches the name of an entity.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;

/// Kafka's name of a principal; `None` for the default user. Other principals than users keep their kind.
fn entity_name(principal: &str) -> Option<&str> {
    (principal != Principal::EVERYONE).then(|| principal.strip_prefix("user:").unwrap_or(principal))
}

fn principal_of(entity_name: Option<&str>) -> Result<String, ApiError> {
    let Some(name) = entity_name else { return Ok(Principal::EVERYONE.to_owned()) };
    let of_other_kind = name.parse().ok().filter(|principal: &Principal| !principal.is_user());
    let principal = of_other_kind.or_else(|| Principal::user(name).ok()).filter(Principal::is_caller);
    principal.map(String::from).ok_or_else(|| ApiError::invalid("entity", "name one user, without spaces"))
}

fn matches(component: &ComponentData, name: Option<&str>) -> bool {
    &*component.entity_type == USER
        && match component.match_type {
            EXACT => name.is_some() && name == component.match_.as_deref(),
            DEFAULT => name.is_none(),
            _ => true,
        }
}

pub(crate) async fn describe_quotas(
    call: &Call,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    for one in &request.components {
        let error_code = match &*one.entity_type {
            USER | "client-id" | "ip" if (one.match_type == EXACT) == one.match_.is_some() => continue,
            USER | "client-id" | "ip" => codes::INVALID_REQUEST,
            _ => codes::UNSUPPORTED_VERSION,
        };
        return message!(DescribeClientQuotasResponse { error_code, entries: None });
    }
    let listed = call.operations.list_quotas(v1::ListQuotasRequest {}).await;
    let (error_code, error_message) = codes::of(&listed, codes::of_cluster);
    let entry = |quota: &v1::Quota| {
        let name = entity_name(&quota.principal);
        let limits = [(BYTES_IN, quota.bytes_in_per_second), (BYTES_OUT, quota.bytes_out_per_second)];
        let limits = limits.into_iter().filter(|(_, limit)| *limit > 0);
        let values = Vec::from_iter(
            limits.map(|(key, limit)| message!(ValueData { key: key.into(), value: limit as f64 })),
        );
        // A strict filter selects only the types of entities that it names.
        let is_selected = request.components.iter().all(|one| matches(one, name))
            && !(request.strict && request.components.is_empty());
        let entity =
            vec![message!(EntityData { entity_type: USER.into(), entity_name: name.map(Into::into) })];
        (is_selected && !values.is_empty()).then(|| message!(EntryData { entity, values }))
    };
    let entries = listed.ok().map(|listed| listed.quotas.iter().filter_map(entry).collect());
    message!(DescribeClientQuotasResponse { error_code, error_message, entries })
}

pub(crate) async fn alter_quotas(
    call: &Call,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let listed = async {
        check_manager(call)?;
        call.operations.list_quotas(v1::ListQuotasRequest {}).await
    };
    let mut quotas = listed.await.map(|listed| listed.quotas);
    let mut entries = Vec::new();
    for entry in request.entries {
        let outcome = match &mut quotas {
            Ok(quotas) => alter(call, &entry, quotas, request.validate_only).await,
            Err(error) => Err(error.clone()),
        };
        let (error_code, error_message) = codes::of(&outcome, codes::of_cluster);
        let entity = entry.entity.into_iter().map(|one| {
            message!(altered::EntityData { entity_type: one.entity_type, entity_name: one.entity_name })
        });
        entries.push(message!(altered::EntryData { error_code, error_message, entity: entity.collect() }));
    }
    message!(AlterClientQuotasResponse { entries })
}

/// Changes the named limits of one user, and keeps the others. `quotas` has all quotas, and gets the new one.
async fn alter(
    call: &Call,
    entry: &Alteration,
    quotas: &mut Vec<v1::Quota>,
    validate_only: bool,
) -> Result<(), ApiError> {
    let principal = match &entry.entity[..] {
        [entity] if &*entity.entity_type == USER => principal_of(entity.entity_name.as_deref())?,
        _ => return Err(ApiError::invalid("entity", "only users have quotas, not client ids or addresses")),
    };
    let before = quotas.iter().rfind(|quota| quota.principal == principal).cloned();
    let mut quota = before.unwrap_or(v1::Quota { principal, ..Default::default() });
    for change in &entry.ops {
        let limit = match &*change.key {
            BYTES_IN => &mut quota.bytes_in_per_second,
            BYTES_OUT => &mut quota.bytes_out_per_second,
            _ => {
                return Err(ApiError::invalid(
                    "key",
                    format!("only {BYTES_IN} and {BYTES_OUT} are supported"),
                ));
            }
        };
        *limit = if change.remove { 0 } else { change.value as u64 };
        if !change.remove && (*limit < MIN_BYTE_RATE || change.value.fract() != 0.0) {
            return Err(ApiError::invalid(
                "value",
                format!("a rate is a whole number from {MIN_BYTE_RATE} on"),
            ));
        }
    }
    if !validate_only {
        call.operations.set_quota(v1::SetQuotaRequest { quota: Some(quota.clone()) }).await?;
        quotas.push(quota);
    }
    Ok(())
}
