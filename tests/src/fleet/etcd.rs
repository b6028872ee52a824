//! Reading and writing the fleet's etcd directly.

use std::collections::BTreeMap;

use anyhow::Result;
use etcd_client::GetOptions;

use super::{Coordinator, Fleet};
use crate::etcd::EtcdServer;

impl Fleet {
    /// The fleet's own etcd server, to stop or restart it.
    pub fn etcd(&mut self) -> Result<&mut EtcdServer> {
        match &mut self.coordinator {
            Coordinator::Etcd(etcd) => Ok(etcd),
            _ => anyhow::bail!("this fleet has no etcd of its own"),
        }
    }

    pub fn etcd_server(&self) -> Result<&EtcdServer> {
        match &self.coordinator {
            Coordinator::Etcd(etcd) => Ok(etcd),
            _ => anyhow::bail!("this fleet has no etcd of its own"),
        }
    }

    /// The keys that start with `prefix`, and their values.
    pub async fn etcd_entries(&self, prefix: &str) -> Result<BTreeMap<String, Vec<u8>>> {
        let mut client = self.etcd_server()?.client().await?;
        let found = client.get(prefix, Some(GetOptions::new().with_prefix())).await?;
        found
            .kvs()
            .iter()
            .map(|one| Ok((one.key_str()?.to_owned(), one.value().to_vec())))
            .collect()
    }

    pub async fn etcd_put(&self, key: &str, value: &[u8]) -> Result<()> {
        self.etcd_server()?.client().await?.put(key, value, None).await?;
        Ok(())
    }

    pub async fn etcd_delete(&self, key: &str) -> Result<()> {
        self.etcd_server()?.client().await?.delete(key, None).await?;
        Ok(())
    }
}
