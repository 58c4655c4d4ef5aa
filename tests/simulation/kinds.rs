//! Kinds of faults that can be enabled separately.
//!
//! The faults of every plan (kills, power cuts, network splits and so on) are not in this list. The default plan
//! has all kinds. `THALWEG_SIM_FAULTS=flipped-bit,old-copy` selects some, and `none` selects none.

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// The folder of a partition is lost.
    LostFolder,
    /// The newest segment with records is lost.
    LostNewestSegment,
    /// An older segment of a partition is lost, but not the oldest one.
    LostOlderSegment,
    /// The oldest segment of a partition is lost, or has the name of the next one.
    LostOldestSegment,
    /// One bit of a segment is flipped.
    FlippedBit,
    /// One page of a segment changes to zeros.
    ZeroedPage,
    /// A segment is truncated.
    TruncatedFile,
    /// Two segments of a partition have swapped names.
    SwappedSegments,
    /// A broker's disk is replaced by an older copy.
    OldCopy,
    /// The same, and this broker becomes the leader.
    OldCopyLeads,
    /// A broker's clock is wrong by less than an hour.
    ClockDrift,
    /// A broker's clock is wrong by days.
    WrongClock,
    /// A topic is deleted and created again under load.
    RecreatedTopic,
    /// Readers continue when such a topic is replaced.
    ReadingOn,
    /// A link loses packets in one direction. The packets are sent again.
    LossyLink,
    /// A derived file of a partition, such as an index, is lost, empty, cut, or has a flipped bit.
    DerivedFile,
    /// A replica that is not in sync becomes the leader of a topic with transactions.
    UncleanElection,
    /// All controllers lose their disks, and an operator restores the topics. Only in the profile `restores`.
    LostControllers,
    /// The disks of all controllers are replaced by older copies. Only in the profile `restores`.
    OldControllers,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: [FaultKind; 19] = [
        FaultKind::LostFolder,
        FaultKind::LostNewestSegment,
        FaultKind::LostOlderSegment,
        FaultKind::LostOldestSegment,
        FaultKind::FlippedBit,
        FaultKind::ZeroedPage,
        FaultKind::TruncatedFile,
        FaultKind::SwappedSegments,
        FaultKind::OldCopy,
        FaultKind::OldCopyLeads,
        FaultKind::ClockDrift,
        FaultKind::WrongClock,
        FaultKind::RecreatedTopic,
        FaultKind::ReadingOn,
        FaultKind::LossyLink,
        FaultKind::DerivedFile,
        FaultKind::UncleanElection,
        FaultKind::LostControllers,
        FaultKind::OldControllers,
    ];

    /// Returns the name for `THALWEG_SIM_FAULTS`.
    pub const fn name(self) -> &'static str {
        match self {
            FaultKind::LostFolder => "lost-folder",
            FaultKind::LostNewestSegment => "lost-newest-segment",
            FaultKind::LostOlderSegment => "lost-older-segment",
            FaultKind::LostOldestSegment => "lost-oldest-segment",
            FaultKind::FlippedBit => "flipped-bit",
            FaultKind::ZeroedPage => "zeroed-page",
            FaultKind::TruncatedFile => "truncated-file",
            FaultKind::SwappedSegments => "swapped-segments",
            FaultKind::OldCopy => "old-copy",
            FaultKind::OldCopyLeads => "old-copy-leads",
            FaultKind::ClockDrift => "clock-drift",
            FaultKind::WrongClock => "wrong-clock",
            FaultKind::RecreatedTopic => "topic-anew",
            FaultKind::ReadingOn => "reading-on",
            FaultKind::LossyLink => "lossy-link",
            FaultKind::DerivedFile => "derived-file",
            FaultKind::UncleanElection => "unclean-election",
            FaultKind::LostControllers => "lost-controllers",
            FaultKind::OldControllers => "old-controllers",
        }
    }

    /// Returns the kind with this name.
    pub fn named(name: &str) -> Option<FaultKind> {
        FaultKind::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Parses a comma-separated list of names. `none` is the empty list.
    pub fn list(names: &str) -> Option<Vec<FaultKind>> {
        if names == "none" {
            return Some(Vec::new());
        }
        names.split(',').map(FaultKind::named).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_can_be_parsed() {
        let names = FaultKind::ALL.map(FaultKind::name).join(",");
        assert_eq!(FaultKind::list(&names), Some(FaultKind::ALL.to_vec()));
        assert_eq!((FaultKind::list("none"), FaultKind::list("lost-folder,x")), (Some(Vec::new()), None));
    }
}
