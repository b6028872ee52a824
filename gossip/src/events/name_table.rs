//! Short ids for sets of channel names, which the indexes store for each key and label.

use std::collections::BTreeMap;

use crate::records::channel_names::ChannelNames;

/// An index into a [`NameTable`]. It is valid only in this process; 0 is [`ChannelNames::ALL`].
pub(crate) type NamesId = u16;

/// The sets of names that this process has seen. Beyond the range of [`NamesId`], a new set counts as all names: its
/// keys then deduplicate across the fleet, and its evicted events are a gap for every consumer.
#[derive(Debug)]
pub(crate) struct NameTable {
    sets: Vec<ChannelNames>,
    ids: BTreeMap<ChannelNames, NamesId>,
}

impl NameTable {
    pub(crate) fn new() -> NameTable {
        NameTable { sets: vec![ChannelNames::ALL], ids: BTreeMap::from([(ChannelNames::ALL, 0)]) }
    }

    pub(crate) fn intern(&mut self, names: &ChannelNames) -> NamesId {
        if let Some(id) = self.ids.get(names) {
            return *id;
        }
        let Ok(id) = NamesId::try_from(self.sets.len()) else { return 0 };
        self.sets.push(names.clone());
        self.ids.insert(names.clone(), id);
        id
    }

    pub(crate) fn get(&self, id: NamesId) -> &ChannelNames {
        &self.sets[usize::from(id)]
    }
}
