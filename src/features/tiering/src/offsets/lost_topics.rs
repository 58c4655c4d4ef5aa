//! [`Remains`]: finds the topics that recovered metadata has lost. They can hold the output of groups.

use crate::api_error;
use std::collections::BTreeMap;
use std::time::Duration;
use thalweg_cluster_logs::LocalBroker;
use thalweg_cluster_logs::local::partitions::BrokerTier;
use thalweg_metadata::MetadataImage;
use thalweg_object_store::checkpoint::LostTopic;
use thalweg_object_store::topics;
use thalweg_proto::{ApiError, v1};
use thalweg_types::{PartitionId, TopicId, TopicName};

/// The data that exists apart from the metadata. Neither source is enough: a broker with set-aside data can
/// be down, and a young topic has nothing in the store.
#[derive(Default)]
pub(super) struct Remains {
    /// The topics with a folder in the store, in order.
    stored: Vec<TopicId>,
    set_aside: Vec<v1::SetAsideData>,
}

impl Remains {
    /// Sends no request unless the metadata was recovered. `within` limits the call to the controllers.
    pub async fn find(local: &LocalBroker, tier: &BrokerTier, within: Duration) -> Result<Remains, ApiError> {
        if !local.context.metadata.snapshot().was_recovered() {
            return Ok(Remains::default());
        }
        let mut stored = topics::topics_of(tier.objects(), tier.owner()).await.map_err(api_error)?;
        stored.sort_unstable();
        let set_aside = local.controller.set_aside_data(within).await?.data;
        Ok(Remains { stored, set_aside })
    }

    /// The topics that `image` lacks. It must be newer than the remains, or a returning topic is in neither.
    pub fn lost_in(&self, image: &MetadataImage) -> Vec<LostTopic> {
        let unknown = self.stored.iter().filter(|id| image.topic_by_id(**id).is_none());
        let mut lost = BTreeMap::from_iter(unknown.map(|id| (*id, None)));
        for folder in self.set_aside.iter().filter(|folder| !folder.removed_records) {
            let Ok(id) = folder.topic_id.parse::<TopicId>() else { continue };
            let index = PartitionId(folder.partition);
            if image.topic_by_id(id).is_none_or(|topic| topic.partition(index).is_none()) {
                let is_stored = self.stored.binary_search(&id).is_ok();
                lost.insert(id, TopicName::new(&folder.topic).ok().filter(|_| is_stored));
            }
        }
        for deleted in image.deleted_topics() {
            lost.remove(&deleted.topic.id);
        }
        lost.into_iter().map(|(id, set_aside_as)| LostTopic { id, set_aside_as }).collect()
    }
}
