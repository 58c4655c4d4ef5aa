//! Access control: tokens, users, access rules, roles and quotas.

use super::Admin;
use crate::client::MAX_CONTROL_MESSAGE;
use crate::proto::access_service_client::AccessServiceClient;
use crate::trace::Traced;
use crate::{ClientError, proto};
use std::time::Duration;
use thalweg_types::ErrorCode;

/// Makes a call of the access service at any broker.
macro_rules! call {
    ($admin:ident.$method:ident($request:expr)) => {{
        let request = $request;
        let call = |channel| {
            let request = request.clone();
            async move { access(channel).$method(request).await }
        };
        $admin.client.call(call).await
    }};
}

impl Admin {
    /// Creates a token for a user, for example `user:billing`. The answer contains the token, which cannot be
    /// read again. `lifetime` is `None` for a token that is valid until it is deleted.
    pub async fn create_token(
        &self,
        principal: &str,
        label: &str,
        lifetime: Option<Duration>,
    ) -> Result<proto::CreateTokenResponse, ClientError> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        call!(self.create_token(proto::CreateTokenRequest {
            principal: principal.to_owned(),
            label: label.to_owned(),
            lifetime_ms: lifetime.map(millis),
        }))
    }

    /// Lists the tokens of a principal, or all tokens.
    pub async fn list_tokens(
        &self,
        principal: Option<&str>,
    ) -> Result<Vec<proto::TokenDescription>, ClientError> {
        let principal = principal.unwrap_or_default().to_owned();
        Ok(call!(self.list_tokens(proto::ListTokensRequest { principal }))?.tokens)
    }

    /// Revokes a token. Open streams of its users end.
    pub async fn delete_token(&self, id: &str) -> Result<(), ClientError> {
        call!(self.delete_token(proto::DeleteTokenRequest { id: id.to_owned() })).map(drop)
    }

    /// Creates a user with a password of 8 to 1,024 bytes. `principal` is for example `user:alice`.
    pub async fn create_user(&self, principal: &str, password: &str) -> Result<(), ClientError> {
        self.create_user_with_scram(principal, password, false).await
    }

    /// Like [`create_user`](Self::create_user). With `scram`, Kafka's clients can also log in with SCRAM.
    pub async fn create_user_with_scram(
        &self,
        principal: &str,
        password: &str,
        scram: bool,
    ) -> Result<(), ClientError> {
        let (principal, password) = (principal.to_owned(), password.to_owned());
        self.client.check_password_allowed()?;
        call!(self.create_user(proto::CreateUserRequest { principal, password, scram })).map(drop)
    }

    /// Lists the users who have passwords.
    pub async fn list_users(&self) -> Result<Vec<proto::UserDescription>, ClientError> {
        Ok(call!(self.list_users(proto::ListUsersRequest {}))?.users)
    }

    /// Changes the password of a user. The user's logins and their open streams end.
    pub async fn set_password(&self, principal: &str, password: &str) -> Result<(), ClientError> {
        self.set_password_with_scram(principal, password, None).await
    }

    /// Like [`set_password`](Self::set_password). `scram` says whether Kafka's clients can log in with SCRAM from now
    /// on. `None` does not change that.
    pub async fn set_password_with_scram(
        &self,
        principal: &str,
        password: &str,
        scram: Option<bool>,
    ) -> Result<(), ClientError> {
        let (principal, password) = (principal.to_owned(), password.to_owned());
        self.client.check_password_allowed()?;
        call!(self.set_password(proto::SetPasswordRequest { principal, password, scram })).map(drop)
    }

    /// Removes the password of a user. The user's logins and their open streams end. Other tokens, access
    /// rules and roles stay.
    pub async fn delete_user(&self, principal: &str) -> Result<(), ClientError> {
        call!(self.delete_user(proto::DeleteUserRequest { principal: principal.to_owned() })).map(drop)
    }

    /// Adds 1 to 1,000 access rules. A rule that exists already is kept.
    pub async fn add_access_rules(&self, rules: &[proto::AccessRule]) -> Result<(), ClientError> {
        call!(self.add_access_rules(proto::AddAccessRulesRequest { rules: rules.to_vec() })).map(drop)
    }

    /// Removes 1 to 1,000 access rules. Returns those that existed.
    pub async fn remove_access_rules(
        &self,
        rules: &[proto::AccessRule],
    ) -> Result<Vec<proto::AccessRule>, ClientError> {
        let request = proto::RemoveAccessRulesRequest { rules: rules.to_vec() };
        Ok(call!(self.remove_access_rules(request))?.removed)
    }

    /// Lists the access rules that the request selects. The default request selects all.
    pub async fn list_access_rules(
        &self,
        request: proto::ListAccessRulesRequest,
    ) -> Result<Vec<proto::AccessRule>, ClientError> {
        Ok(call!(self.list_access_rules(request))?.rules)
    }

    /// Gives roles to principals, and takes roles away. All changes succeed, or none.
    pub async fn alter_roles(
        &self,
        add: &[proto::RoleMember],
        remove: &[proto::RoleMember],
    ) -> Result<(), ClientError> {
        let request = proto::AlterRolesRequest { add: add.to_vec(), remove: remove.to_vec() };
        call!(self.alter_roles(request)).map(drop)
    }

    /// Lists which principal has which role. The default request selects all.
    pub async fn list_roles(
        &self,
        request: proto::ListRolesRequest,
    ) -> Result<Vec<proto::RoleMember>, ClientError> {
        Ok(call!(self.list_roles(request))?.members)
    }

    /// Limits how much a caller may use of each broker. A quota without any limit removes that of the
    /// principal.
    pub async fn set_quota(&self, quota: proto::Quota) -> Result<(), ClientError> {
        call!(self.set_quota(proto::SetQuotaRequest { quota: Some(quota.clone()) })).map(drop)
    }

    /// Lists the quotas.
    pub async fn list_quotas(&self) -> Result<Vec<proto::Quota>, ClientError> {
        Ok(call!(self.list_quotas(proto::ListQuotasRequest {}))?.quotas)
    }

    /// Asks whether a principal may do something, and which rule decides. An empty principal stands for this
    /// client.
    pub async fn check_access(
        &self,
        request: proto::CheckAccessRequest,
    ) -> Result<proto::CheckAccessResponse, ClientError> {
        call!(self.check_access(request))
    }

    /// The principal of this client, as the cluster knows it.
    pub async fn describe_caller(&self) -> Result<proto::DescribeCallerResponse, ClientError> {
        call!(self.describe_caller(proto::DescribeCallerRequest {}))
    }

    /// Ends the login whose token this client uses. Does nothing if the client uses another credential.
    pub async fn log_out(&self) -> Result<(), ClientError> {
        match call!(self.logout(proto::LogoutRequest {})) {
            // It has ended already, for example by an earlier attempt whose answer was lost.
            Err(error) if error.code() == Some(ErrorCode::Unauthenticated) => Ok(()),
            answer => answer.map(drop),
        }
    }
}

fn access(channel: Traced) -> AccessServiceClient<Traced> {
    AccessServiceClient::new(channel).max_decoding_message_size(MAX_CONTROL_MESSAGE)
}
