//! Gives a test's own store the endpoints of a memory store.

macro_rules! endpoints_in_memory {
    ($store:ty, $this:ident => $memory:expr) => {
        const _: () = {
            use outboxd_core::{Draft, MessageId};
            use outboxd_store::{
                Endpoint, EndpointChange, EndpointDelivery, EndpointFilter, EndpointTarget,
                MemoryStore, NewEndpoint, OutboxEndpoints, StoreError,
            };

            #[async_trait::async_trait]
            impl OutboxEndpoints for $store {
                async fn endpoints_of(
                    &self,
                    tenants: &[String],
                ) -> Result<Vec<Endpoint>, StoreError> {
                    let $this = self;
                    MemoryStore::endpoints_of($memory, tenants).await
                }
                async fn endpoint_targets(
                    &self,
                    ids: &[String],
                ) -> Result<Vec<EndpointTarget>, StoreError> {
                    let $this = self;
                    MemoryStore::endpoint_targets($memory, ids).await
                }
                async fn record_endpoint_failure(
                    &self,
                    id: &str,
                    revision: i64,
                    error: &str,
                ) -> Result<(), StoreError> {
                    let $this = self;
                    MemoryStore::record_endpoint_failure($memory, id, revision, error).await
                }
                async fn record_endpoint_success(
                    &self,
                    id: &str,
                    revision: i64,
                ) -> Result<(), StoreError> {
                    let $this = self;
                    MemoryStore::record_endpoint_success($memory, id, revision).await
                }
                async fn disable_failing_endpoint(
                    &self,
                    id: &str,
                    revision: i64,
                    reason: &str,
                    message: &Draft,
                ) -> Result<bool, StoreError> {
                    let $this = self;
                    MemoryStore::disable_failing_endpoint($memory, id, revision, reason, message)
                        .await
                }
                async fn missing_endpoint_grant(&self) -> Result<Option<String>, StoreError> {
                    let $this = self;
                    MemoryStore::missing_endpoint_grant($memory).await
                }
                async fn list_endpoints(
                    &self,
                    filter: &EndpointFilter,
                    after: Option<&str>,
                    limit: u32,
                ) -> Result<Vec<Endpoint>, StoreError> {
                    let $this = self;
                    MemoryStore::list_endpoints($memory, filter, after, limit).await
                }
                async fn endpoint(&self, id: &str) -> Result<Option<Endpoint>, StoreError> {
                    let $this = self;
                    MemoryStore::endpoint($memory, id).await
                }
                async fn add_endpoint(&self, new: &NewEndpoint) -> Result<String, StoreError> {
                    let $this = self;
                    MemoryStore::add_endpoint($memory, new).await
                }
                async fn change_endpoint(
                    &self,
                    id: &str,
                    change: &EndpointChange,
                ) -> Result<bool, StoreError> {
                    let $this = self;
                    MemoryStore::change_endpoint($memory, id, change).await
                }
                async fn send_test_event(&self, id: &str) -> Result<Option<MessageId>, StoreError> {
                    let $this = self;
                    MemoryStore::send_test_event($memory, id).await
                }
                async fn endpoint_deliveries(
                    &self,
                    id: &str,
                    tenant: &str,
                    before: Option<MessageId>,
                    limit: u32,
                ) -> Result<Vec<EndpointDelivery>, StoreError> {
                    let $this = self;
                    MemoryStore::endpoint_deliveries($memory, id, tenant, before, limit).await
                }
            }
        };
    };
}
pub(crate) use endpoints_in_memory;
