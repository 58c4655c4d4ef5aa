//! Who may do what, and how much: principals, users, roles, access rules, tokens and quotas. The rules work
//! as Kafka's ACLs do, without hosts. Only the metadata's `Authorizer` evaluates them.
//!
//! ```text
//!   no rule applies               denied
//!   some rules allow, none deny   allowed
//!   one rule denies               denied, whatever the others say
//! ```

mod change;
mod decision;
mod principal;
mod quota;
mod reader;
mod rule;
mod scram;
mod text;
mod token;
mod user;

pub use change::AccessChange;
pub use decision::{Decision, DeniedReference, Verdict};
pub use principal::{Principal, PrincipalError};
pub use quota::{MIN_BYTE_RATE, Quota};
pub use reader::{OWNED_BY_OTHER, Reader};
pub use rule::{AccessRule, Operation, PatternType, Resource, ResourceType, RoleMember};
pub use scram::{SCRAM_ITERATIONS, SaltedPassword, ScramChange, ScramKeys, ScramMechanism};
pub use text::{OperationError, ResourcePattern, ResourcePatternError};
pub use token::{Token, TokenId, TokenIdError, bearer_token, token_id, token_text};
pub use user::{Login, PasswordHash, User};

/// The maximum number of access rules in a cluster.
pub const MAX_RULES: usize = 100_000;
/// The maximum number of tokens in a cluster.
pub const MAX_TOKENS: usize = 20_000;
/// The maximum number of users with passwords in a cluster.
pub const MAX_USERS: usize = 5_000;
/// The maximum number of login tokens of one user. A further login ends the oldest one.
pub const MAX_LOGINS_OF_USER: usize = 10;
/// How long the token of a login can be valid, in milliseconds: a day.
pub const MAX_LOGIN_MILLIS: i64 = 24 * 3_600 * 1_000;
/// The maximum number of memberships in roles in a cluster.
pub const MAX_ROLE_MEMBERS: usize = 50_000;
/// The maximum number of roles of one principal. Each check looks at the rules of all of them.
pub const MAX_ROLES_OF_PRINCIPAL: usize = 50;
/// The maximum number of quotas in a cluster.
pub const MAX_QUOTAS: usize = 20_000;
/// The maximum number of changes in one command.
pub const MAX_ACCESS_CHANGES: usize = 2_000;
/// The maximum length of a resource's name in a rule, in bytes. No topic, group or transactional id is
/// longer.
pub const MAX_RESOURCE_NAME_LEN: usize = 249;
/// The most bytes of the name of a subject in the schema registry.
pub const MAX_SUBJECT_LEN: usize = 512;
/// The maximum length of a token's label, in bytes.
pub const MAX_LABEL_LEN: usize = 256;
/// New schemas get the ids above the highest one. So an import of a higher id than this needs the right to write all
/// subjects, or one team could use up the ids of all.
pub const MAX_FREELY_IMPORTED_ID: i32 = 1 << 30;

/// The endings that turn the name of a topic into the names of its two subjects.
pub const SUBJECT_SUFFIXES: [&str; 2] = ["-key", "-value"];
