//! Delegation tokens. They are off, as in a Kafka without a secret for them. Tools that guess Kafka's version take a
//! broker without these APIs for one of 2017.

use crate::codes::DELEGATION_TOKEN_AUTH_DISABLED;
use crate::session::Call;
use kafka_wire::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};

pub(crate) async fn create_token(_: &Call, _: CreateDelegationTokenRequest) -> CreateDelegationTokenResponse {
    message!(CreateDelegationTokenResponse { error_code: DELEGATION_TOKEN_AUTH_DISABLED })
}

pub(crate) async fn renew_token(_: &Call, _: RenewDelegationTokenRequest) -> RenewDelegationTokenResponse {
    message!(RenewDelegationTokenResponse { error_code: DELEGATION_TOKEN_AUTH_DISABLED })
}

pub(crate) async fn expire_token(_: &Call, _: ExpireDelegationTokenRequest) -> ExpireDelegationTokenResponse {
    message!(ExpireDelegationTokenResponse { error_code: DELEGATION_TOKEN_AUTH_DISABLED })
}

pub(crate) async fn describe_tokens(
    _: &Call,
    _: DescribeDelegationTokenRequest,
) -> DescribeDelegationTokenResponse {
    message!(DescribeDelegationTokenResponse { error_code: DELEGATION_TOKEN_AUTH_DISABLED })
}
