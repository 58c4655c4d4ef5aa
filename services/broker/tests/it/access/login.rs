//! Users with passwords: what they get for their password, and when it ends.

use super::*;
use thalweg_proto::v1::login_service_client::LoginServiceClient;

const PASSWORD: &str = "correct horse";

fn access(cluster: &Cluster, token: &str) -> AccessServiceClient<InterceptedService<Channel, WithToken>> {
    AccessServiceClient::with_interceptor(cluster.channel.clone(), with_token(token))
}

async fn start_with_user(name: &str) -> Cluster {
    let cluster = start().await;
    applied(&cluster).await;
    let request =
        v1::CreateUserRequest { principal: format!("user:{name}"), password: PASSWORD.into(), scram: false };
    access(&cluster, ADMIN).create_user(request).await.unwrap();
    cluster
}

async fn log_in(cluster: &Cluster, name: &str, password: &str) -> Result<v1::LoginResponse, Status> {
    let request = v1::LoginRequest {
        principal: format!("user:{name}"),
        password: password.to_owned(),
        lifetime_ms: None,
    };
    LoginServiceClient::new(cluster.channel.clone()).login(request).await.map(tonic::Response::into_inner)
}

#[tokio::test]
async fn a_password_gives_a_token_for_an_hour() {
    let cluster = start_with_user("alice").await;
    let answer = log_in(&cluster, "alice", PASSWORD).await.unwrap();
    let description = answer.description.unwrap();
    assert!(description.is_login);
    assert_eq!(description.expires_at_ms.unwrap() - description.created_at_ms, 3_600_000);
    let caller = access(&cluster, &answer.token).describe_caller(v1::DescribeCallerRequest {}).await;
    assert_eq!(caller.unwrap().into_inner().principal, "user:alice");
    let refused = access(&cluster, &answer.token).list_users(v1::ListUsersRequest {}).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied, "a login gives no right");
    let users = access(&cluster, ADMIN).list_users(v1::ListUsersRequest {}).await.unwrap().into_inner().users;
    assert_eq!((users[0].principal.as_str(), users[0].login_count), ("user:alice", 1));
    let tokens = access(&cluster, ADMIN).list_tokens(v1::ListTokensRequest::default()).await.unwrap();
    assert_eq!(tokens.into_inner().tokens, [description]);
}

#[tokio::test]
async fn a_wrong_password_and_an_unknown_user_get_the_same_answer() {
    let cluster = start_with_user("alice").await;
    let wrong = log_in(&cluster, "alice", "wrong password").await.unwrap_err();
    let unknown = log_in(&cluster, "nobody", PASSWORD).await.unwrap_err();
    assert_eq!(wrong.code(), Code::Unauthenticated);
    assert_eq!((wrong.code(), wrong.message()), (unknown.code(), unknown.message()));
    assert_eq!(api_error(&wrong), api_error(&unknown));
    for (principal, lifetime_ms, field) in
        [("alice", None, "principal"), ("cert:a", None, "principal"), ("user:alice", Some(0), "lifetime_ms")]
    {
        let request =
            v1::LoginRequest { principal: principal.into(), password: PASSWORD.into(), lifetime_ms };
        let refused = LoginServiceClient::new(cluster.channel.clone()).login(request).await.unwrap_err();
        assert_eq!(api_error(&refused).field.as_deref(), Some(field));
    }
    let large = log_in(&cluster, "alice", &"x".repeat(5_000)).await.unwrap_err();
    assert_eq!(api_error(&large).code, ErrorCode::MessageTooLarge);
}

#[tokio::test]
async fn a_new_password_and_the_end_of_a_user_end_streams() {
    let cluster = start_with_user("alice").await;
    for delete in [false, true] {
        let password = if delete { "another horse" } else { PASSWORD };
        let token = log_in(&cluster, "alice", password).await.unwrap().token;
        let mut watch = v1::cluster_service_client::ClusterServiceClient::with_interceptor(
            cluster.channel.clone(),
            with_token(&token),
        );
        let mut watch = watch.watch_metadata(v1::WatchMetadataRequest::default()).await.unwrap().into_inner();
        watch.message().await.unwrap().unwrap();
        let (principal, mut admin) = ("user:alice".to_owned(), access(&cluster, ADMIN));
        if delete {
            admin.delete_user(v1::DeleteUserRequest { principal }).await.unwrap();
        } else {
            let password = "another horse".to_owned();
            admin.set_password(v1::SetPasswordRequest { principal, password, scram: None }).await.unwrap();
        }
        let ended = tokio::time::timeout(TEST_TIMEOUT, watch.message()).await.unwrap().unwrap_err();
        assert_eq!(ended.code(), Code::Unavailable);
        assert_eq!(log_in(&cluster, "alice", password).await.unwrap_err().code(), Code::Unauthenticated);
    }
}

#[tokio::test]
async fn a_logout_ends_only_the_login_of_the_caller() {
    let cluster = start_with_user("alice").await;
    let login = async || log_in(&cluster, "alice", PASSWORD).await.unwrap().token;
    let (first, second) = (login().await, login().await);
    let known = async |token: &str| {
        access(&cluster, token).describe_caller(v1::DescribeCallerRequest {}).await.is_ok()
    };
    access(&cluster, &first).logout(v1::LogoutRequest {}).await.unwrap();
    assert!(!known(&first).await && known(&second).await);
    let program = token(&cluster, "alice", 1);
    applied(&cluster).await;
    access(&cluster, &program).logout(v1::LogoutRequest {}).await.unwrap();
    assert!(known(&program).await, "the tokens of programs stay");
}

#[tokio::test]
async fn whoever_knows_the_password_can_change_it() {
    let cluster = start_with_user("alice").await;
    let login = log_in(&cluster, "alice", PASSWORD).await.unwrap().token;
    let change = async |principal: &str, password: &str, new_password: &str| {
        let request = v1::ChangePasswordRequest {
            principal: principal.to_owned(),
            password: password.to_owned(),
            new_password: new_password.to_owned(),
        };
        LoginServiceClient::new(cluster.channel.clone()).change_password(request).await.map(drop)
    };
    let wrong = change("user:alice", "wrong password", "another horse").await.unwrap_err();
    let unknown = change("user:nobody", PASSWORD, "another horse").await.unwrap_err();
    assert_eq!(wrong.code(), Code::Unauthenticated);
    assert_eq!(api_error(&wrong), api_error(&unknown));
    let short = change("user:alice", PASSWORD, "short").await.unwrap_err();
    assert_eq!(api_error(&short).field.as_deref(), Some("new_password"));
    change("user:alice", PASSWORD, "another horse").await.unwrap();
    assert_eq!(log_in(&cluster, "alice", PASSWORD).await.unwrap_err().code(), Code::Unauthenticated);
    let ended = access(&cluster, &login).describe_caller(v1::DescribeCallerRequest {}).await.unwrap_err();
    assert_eq!(ended.code(), Code::Unauthenticated, "logins end with the password");
    log_in(&cluster, "alice", "another horse").await.unwrap();
}
