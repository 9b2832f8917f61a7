//! The client of each protocol. The client libraries are used only in this folder.

mod advice;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "rabbitmq")]
mod rabbitmq;
#[cfg(feature = "redis")]
mod redis;
#[cfg(feature = "redis")]
mod redis_scripts;
pub(crate) mod smtp;

use std::sync::Arc;

use futures::FutureExt as _;

use super::connection::Connection;
use super::error::BrokerError;
use super::route::Route;

/// Opens a connection and logs in.
pub async fn connect(route: &Route) -> Result<Arc<dyn Connection>, BrokerError> {
    // The box hides the clients' futures, which nest too deeply for the compiler's check that they
    // are `Send`.
    open(route).boxed().await.map_err(|error| {
        match (&error, advice::about_tls(&error.to_string(), &route.options)) {
            (BrokerError::Unavailable(why), Some(advice)) => {
                BrokerError::Unavailable(format!("{why}; {advice}"))
            }
            _ => error,
        }
    })
}

async fn open(route: &Route) -> Result<Arc<dyn Connection>, BrokerError> {
    match route.options.protocol {
        #[cfg(feature = "kafka")]
        super::options::Protocol::Kafka => Ok(Arc::new(kafka::connect(route).await?)),
        #[cfg(feature = "rabbitmq")]
        super::options::Protocol::Amqp => Ok(Arc::new(rabbitmq::connect(route).await?)),
        #[cfg(feature = "nats")]
        super::options::Protocol::Nats => Ok(Arc::new(nats::connect(route).await?)),
        #[cfg(feature = "redis")]
        super::options::Protocol::Redis => Ok(Arc::new(redis::connect(route).await?)),
        super::options::Protocol::Smtp => Ok(Arc::new(smtp::connect(route).await?)),
        #[allow(unreachable_patterns, reason = "a build may lack clients")]
        _ => Err(BrokerError::Denied("this outboxd was built without the broker's client".into())),
    }
}
