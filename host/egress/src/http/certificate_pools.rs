//! Keeps the connections of each client certificate apart from all others.
//!
//! A connection keeps the identity of its handshake. If it were shared, a request outside the
//! grant's path prefix would arrive with the certificate.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::connector::Connector;
use super::pool::Pool;
use crate::credentials::certificate::ClientCertificate;

/// The pools of one plugin version, by credential.
#[derive(Default)]
pub(crate) struct CertificatePools(Mutex<HashMap<String, Entry>>);

struct Entry {
    certificate: Arc<ClientCertificate>,
    pool: Arc<Pool>,
    connector: Connector,
}

impl CertificatePools {
    /// Returns the pool and the connector for the credential `name`, which are derived from the
    /// plugin version's own `pool` and `connector`. A renewed certificate gets new ones, which
    /// closes the idle connections of the old certificate.
    pub(crate) fn get(
        &self,
        name: &str,
        certificate: Arc<ClientCertificate>,
        pool: &Pool,
        connector: &Connector,
    ) -> (Arc<Pool>, Connector) {
        let mut entries = self.0.lock();
        if let Some(entry) =
            entries.get(name).filter(|entry| Arc::ptr_eq(&entry.certificate, &certificate))
        {
            return (entry.pool.clone(), entry.connector.clone());
        }
        let pool = pool.sibling();
        let connector = certificate.connector(connector);
        entries.insert(
            name.into(),
            Entry { certificate, pool: pool.clone(), connector: connector.clone() },
        );
        (pool, connector)
    }
}
