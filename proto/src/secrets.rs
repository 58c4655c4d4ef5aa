//! The debug output of messages with secrets. It names the message and none of its fields, so that no log can
//! contain them.

use crate::internal::v1 as internal;
use crate::v1;
use std::fmt;

macro_rules! without_fields {
    ($($message:ty),+ $(,)?) => {
        $(
            impl fmt::Debug for $message {
                fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                    let name = std::any::type_name::<$message>();
                    f.debug_struct(name.rsplit("::").next().unwrap_or(name)).finish_non_exhaustive()
                }
            }
        )+
    };
}

without_fields! {
    v1::CreateTokenResponse,
    v1::CreateUserRequest,
    v1::SetPasswordRequest,
    v1::ChangePasswordRequest,
    v1::LoginRequest,
    v1::LoginResponse,
    internal::HashedPassword,
    internal::ScramKeys,
}

impl fmt::Debug for v1::MirrorSource {
    /// Shows the addresses, which the audit log needs. One that is not valid may have a password in it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let valid = Vec::from_iter(
            self.bootstrap.iter().filter(|address| address.parse::<thalweg_types::Endpoint>().is_ok()),
        );
        f.debug_struct("MirrorSource").field("bootstrap", &valid).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use prost_types::field_descriptor_proto::Type;
    use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

    /// Every message that has a field for a password is in the list.
    #[test]
    fn no_password_is_printed() {
        let all = FileDescriptorSet::decode(crate::FILE_DESCRIPTOR_SET).unwrap();
        let generator = include_str!("../generator/src/main.rs");
        for file in &all.file {
            let is_password = |field: &FieldDescriptorProto| {
                field.name().contains("password") && field.r#type() == Type::String
            };
            let has_password = |message: &&DescriptorProto| message.field.iter().any(is_password);
            for message in file.message_type.iter().filter(has_password) {
                let name = format!("\"{}.{}\"", file.package(), message.name());
                assert!(generator.contains(&name), "{name}");
            }
        }
    }

    #[test]
    fn debug_output_contains_no_secret() {
        let login = v1::LoginRequest { password: "hunter22".to_owned(), ..Default::default() };
        assert_eq!(format!("{login:?}"), "LoginRequest { .. }");
        let change = internal::AccessChange {
            change: Some(internal::access_change::Change::AddUser(internal::HashedPassword {
                principal: "user:a".to_owned(),
                ..Default::default()
            })),
        };
        let text = format!("{change:?}");
        assert!(text.contains("HashedPassword { .. }") && !text.contains("user:a"), "{text}");
    }
}
