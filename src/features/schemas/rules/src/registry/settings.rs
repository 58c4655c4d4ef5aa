//! The settings of subjects and of the registry.

use super::records::Key;
use super::{Change, Registry, Rights, check_subject, forbidden};
use thalweg_proto::v1::{Compatibility, SubjectMode, SubjectSettings};
use thalweg_proto::{ApiError, v1};
use thalweg_types::access::{Operation, Resource};

const DEFAULTS: SubjectSettings = SubjectSettings {
    compatibility: Compatibility::Backward as i32,
    normalize: None,
    mode: SubjectMode::Readwrite as i32,
};

/// The settings of `own`, and for the rest those of `other`.
pub(super) fn merged(own: SubjectSettings, other: SubjectSettings) -> SubjectSettings {
    let either = |own, other| if own == 0 { other } else { own };
    SubjectSettings {
        compatibility: either(own.compatibility, other.compatibility),
        normalize: own.normalize.or(other.normalize),
        mode: either(own.mode, other.mode),
    }
}

/// Checks new settings, and the name of their subject.
pub(super) fn check_settings(subject: &str, set: SubjectSettings) -> Result<(), ApiError> {
    if !subject.is_empty() {
        check_subject(subject)?;
    }
    Compatibility::try_from(set.compatibility)
        .map_err(|_| ApiError::invalid("compatibility", "the level is not known"))?;
    SubjectMode::try_from(set.mode).map_err(|_| ApiError::invalid("mode", "the mode is not known"))?;
    Ok(())
}

impl Registry {
    pub(super) fn own_settings(&self, subject: &str) -> SubjectSettings {
        self.settings.get(subject).copied().unwrap_or_default()
    }

    pub(super) fn effective_settings(&self, subject: &str) -> SubjectSettings {
        let global = merged(self.own_settings(""), DEFAULTS);
        let settings = merged(self.own_settings(subject), global);
        if global.mode() == SubjectMode::ReadonlyOverride {
            SubjectSettings { mode: global.mode, ..settings }
        } else {
            settings
        }
    }

    fn settings_of(&self, subject: &str) -> v1::DescribeSubjectResponse {
        v1::DescribeSubjectResponse {
            own: Some(self.own_settings(subject)),
            effective: Some(self.effective_settings(subject)),
        }
    }

    /// Refuses a change of a subject whose mode allows none.
    pub(super) fn check_writable(&self, subject: &str) -> Result<(), ApiError> {
        match self.effective_settings(subject).mode() {
            mode @ (SubjectMode::Readonly | SubjectMode::ReadonlyOverride) => {
                let owner = if self.own_settings(subject).mode() == mode { subject } else { "" };
                Err(forbidden(format!("{} is read-only; change its mode first", name(owner))))
            }
            _ => Ok(()),
        }
    }

    /// Serves `DescribeSubject`.
    pub fn describe_subject(
        &self,
        request: &v1::DescribeSubjectRequest,
        rights: &dyn Rights,
    ) -> Result<v1::DescribeSubjectResponse, ApiError> {
        if !request.subject.is_empty() {
            check_subject(&request.subject)?;
            rights.check(Operation::DescribeConfigs, &request.subject)?;
        }
        Ok(self.settings_of(&request.subject))
    }

    /// Serves `ConfigureSubject`. The caller has checked the right.
    pub fn configure(
        &self,
        request: &v1::ConfigureSubjectRequest,
    ) -> Result<Change<v1::ConfigureSubjectResponse>, ApiError> {
        let (subject, set) = (request.subject.as_str(), request.set.unwrap_or_default());
        check_settings(subject, set)?;
        let (before, mut kept) = (self.own_settings(subject), self.own_settings(subject));
        for setting in &request.unset {
            match setting.as_str() {
                "compatibility" => kept.compatibility = 0,
                "normalize" => kept.normalize = None,
                "mode" => kept.mode = 0,
                _ => {
                    return Err(ApiError::invalid(
                        "unset",
                        "the settings are compatibility, normalize and mode",
                    ));
                }
            }
        }
        let own = merged(set, kept);
        if own.mode == before.mode && own != before {
            self.check_writable(subject)?;
        }
        let begins_import = set.mode() == SubjectMode::Import
            && self.effective_settings(subject).mode() != SubjectMode::Import;
        let has_versions = || match subject {
            "" => self.versions.values().any(|version| !version.is_deleted),
            _ => self.versions_of(subject, false).next().is_some(),
        };
        if begins_import && !request.force && has_versions() {
            return Err(forbidden(format!(
                "{} has versions; to import beside them, add --force, or force=true in a request",
                name(subject)
            )));
        }
        let key = Key::Settings(subject.into());
        let record = if own == SubjectSettings::default() { key.delete() } else { key.set(&own) };
        let mut after = self.clone();
        after.apply(&record)?;
        let records = Vec::from_iter((own != before).then_some(record));
        // A full registry must still let a mode end.
        if before == SubjectSettings::default() && !subject.is_empty() {
            self.check_room(&records)?;
        }
        let answer = v1::ConfigureSubjectResponse {
            before: Some(self.settings_of(subject)),
            after: Some(after.settings_of(subject)),
        };
        Ok(Change { records, answer })
    }
}

pub(super) fn name(subject: &str) -> String {
    if subject.is_empty() { "the registry".to_owned() } else { format!("subject {subject:?}") }
}

/// The settings of the empty subject are those of all.
pub(super) fn name_in_rules(subject: &str) -> &str {
    if subject.is_empty() { Resource::ALL_SUBJECTS.name } else { subject }
}

pub(super) fn settings_text(settings: &SubjectSettings) -> String {
    let level = settings.compatibility().as_str_name().trim_start_matches("COMPATIBILITY_");
    let compatibility = (settings.compatibility != 0).then(|| format!("compatibility {level}"));
    let normalize = settings.normalize.map(|normalize| format!("normalize {normalize}"));
    Vec::from_iter(compatibility.into_iter().chain(normalize)).join(", ")
}
