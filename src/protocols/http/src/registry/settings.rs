//! `/config` and `/mode`: the settings of a subject, or with the empty name of the registry.

use super::fields::Fields;
use super::{Call, RegistryError};
use serde_json::{Value, json};
use thalweg_proto::v1::{self, Compatibility, SubjectMode, SubjectSettings};

/// The settings of Confluent's registry that this one lacks.
const UNSUPPORTED: [&str; 9] = [
    "alias",
    "aliasForDeks",
    "compatibilityGroup",
    "validateFields",
    "validateRules",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

/// The settings that a path is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Setting {
    /// The compatibility and `normalize`.
    Config,
    Mode,
}

impl Setting {
    /// Those that have a value. `level` is the name of the compatibility, which differs between the methods.
    fn to_json(self, settings: SubjectSettings, level: &str) -> Value {
        let mut fields = serde_json::Map::new();
        if self == Setting::Mode && settings.mode != 0 {
            fields.insert(
                "mode".to_owned(),
                json!(settings.mode().as_str_name().trim_start_matches("SUBJECT_MODE_")),
            );
        }
        if self == Setting::Config && settings.compatibility != 0 {
            fields.insert(
                level.to_owned(),
                json!(settings.compatibility().as_str_name().trim_start_matches("COMPATIBILITY_")),
            );
        }
        fields.extend(
            settings
                .normalize
                .filter(|_| self == Setting::Config)
                .map(|on| ("normalize".to_owned(), json!(on))),
        );
        fields.into()
    }

    /// The settings that apply. Unless `may_inherit`, one of them must be set on the subject itself.
    fn describe(
        self,
        settings: Option<v1::DescribeSubjectResponse>,
        subject: &str,
        may_inherit: bool,
    ) -> Result<Value, RegistryError> {
        let v1::DescribeSubjectResponse { own, effective } = settings.unwrap_or_default();
        match self {
            _ if may_inherit
                || subject.is_empty()
                || self.to_json(own.unwrap_or_default(), "") != json!({}) =>
            {
                Ok(self.to_json(effective.unwrap_or_default(), "compatibilityLevel"))
            }
            Setting::Config => {
                Err(RegistryError::new(40408, format!("subject {subject:?} has no compatibility of its own")))
            }
            Setting::Mode => {
                Err(RegistryError::new(40409, format!("subject {subject:?} has no mode of its own")))
            }
        }
    }
}

pub(super) async fn get(call: &mut Call, setting: Setting, subject: &str) -> Result<Value, RegistryError> {
    let described =
        call.service.describe_subject(v1::DescribeSubjectRequest { subject: subject.to_owned() }).await?;
    setting.describe(Some(described.into_inner()), subject, call.flag("defaultToGlobal"))
}

pub(super) async fn set(call: &mut Call, setting: Setting, subject: &str) -> Result<Value, RegistryError> {
    let (fields, mut set) = (Fields::parse(&call.body.bytes)?, SubjectSettings::default());
    let full_name = |prefix: &str, name: &str| {
        format!("{prefix}{}", name.to_ascii_uppercase().replace("UNSPECIFIED", ""))
    };
    if setting == Setting::Mode {
        let mode =
            SubjectMode::from_str_name(&full_name("SUBJECT_MODE_", fields.text("mode")?.unwrap_or_default()));
        set.set_mode(mode.ok_or_else(|| {
            RegistryError::new(42204, "the mode must be READWRITE, READONLY, READONLY_OVERRIDE or IMPORT")
        })?);
    } else {
        refuse_unsupported(&fields)?;
        set.normalize = fields.get("normalize", "true or false", Value::as_bool)?;
        if let Some(level) = fields.text("compatibility")?.or(fields.text("compatibilityLevel")?) {
            let wrong = || {
                RegistryError::new(
                    42203,
                    "the compatibility must be NONE, BACKWARD, FORWARD or FULL, the last three also with _TRANSITIVE",
                )
            };
            set.set_compatibility(
                Compatibility::from_str_name(&full_name("COMPATIBILITY_", level)).ok_or_else(wrong)?,
            );
        }
        if set == SubjectSettings::default() && !fields.is_empty() {
            return Err(RegistryError::new(
                42203,
                "the body has neither of the fields compatibility and normalize",
            ));
        }
    }
    let request = v1::ConfigureSubjectRequest {
        begin_empty: false,
        subject: subject.to_owned(),
        set: Some(set),
        unset: Vec::new(),
        force: call.flag("force"),
    };
    let after = call.service.configure_subject(request).await?.into_inner().after.unwrap_or_default();
    let shown = if set == SubjectSettings::default() { after.effective.unwrap_or_default() } else { set };
    Ok(setting.to_json(shown, "compatibility"))
}

/// Refuses the settings that this registry lacks, unless they ask for what it does anyway.
fn refuse_unsupported(fields: &Fields) -> Result<(), RegistryError> {
    if fields.text("compatibilityPolicy")?.is_some_and(|policy| !policy.eq_ignore_ascii_case("STRICT")) {
        return Err(RegistryError::new(42205, "this registry supports only the compatibilityPolicy STRICT"));
    }
    if fields.get("validateNewSchemas", "true or false", Value::as_bool)? == Some(false) {
        return Err(RegistryError::new(
            42205,
            "validateNewSchemas cannot be turned off; import a legacy schema instead",
        ));
    }
    fields.refuse(&UNSUPPORTED)
}

/// Removes the settings, and returns what they were.
pub(super) async fn unset(call: &mut Call, setting: Setting, subject: &str) -> Result<Value, RegistryError> {
    let names: &[&str] = if setting == Setting::Mode { &["mode"] } else { &["compatibility", "normalize"] };
    let unset = names.iter().map(|name| (*name).to_owned()).collect();
    let request = v1::ConfigureSubjectRequest { subject: subject.to_owned(), unset, ..Default::default() };
    let before = call.service.configure_subject(request).await?.into_inner().before;
    setting.describe(before, subject, false).map_err(|error| RegistryError { code: 40401, ..error })
}
