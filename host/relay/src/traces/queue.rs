//! Counts the spans that are dropped. The SDK's queue doesn't report an overflow, so a semaphore of
//! the same size in front of it drops the spans instead, and counts them.

use std::sync::Arc;
use std::time::Duration;

use metrics::Counter;
use opentelemetry::Context;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, Span, SpanData, SpanExporter, SpanProcessor,
};
use tokio::sync::Semaphore;

/// The default of `OTEL_BSP_MAX_QUEUE_SIZE`.
const SPANS_MAX_DEFAULT: usize = 2048;

/// Wraps either end of the queue: the processor that fills it, or the exporter that empties it.
#[derive(Debug)]
struct Counted<T> {
    inner: T,
    /// The free space in the queue. The processor takes a permit for each span, and the exporter
    /// returns it.
    room: Arc<Semaphore>,
    dropped: Counter,
}

/// Returns a span processor that queues spans for `exporter`.
pub(super) fn counting_processor(exporter: impl SpanExporter + 'static) -> impl SpanProcessor {
    let spans_max =
        std::env::var("OTEL_BSP_MAX_QUEUE_SIZE").ok().and_then(|text| text.parse::<u32>().ok());
    let spans_max = spans_max.map_or(SPANS_MAX_DEFAULT, |number| number as usize);
    let room = Arc::new(Semaphore::new(spans_max));
    let dropped = |reason| metrics::counter!("outboxd_spans_dropped_total", "reason" => reason);
    let exporter =
        Counted { inner: exporter, room: room.clone(), dropped: dropped("export_failed") };
    let config = BatchConfigBuilder::default().with_max_queue_size(spans_max).build();
    let inner = BatchSpanProcessor::builder(exporter).with_batch_config(config).build();
    Counted { inner, room, dropped: dropped("queue_full") }
}

impl SpanProcessor for Counted<BatchSpanProcessor> {
    fn on_start(&self, span: &mut Span, context: &Context) {
        self.inner.on_start(span, context);
    }

    fn on_end(&self, span: SpanData) {
        let Ok(permit) = self.room.try_acquire() else { return self.dropped.increment(1) };
        permit.forget();
        self.inner.on_end(span);
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.inner.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.inner.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.inner.set_resource(resource);
    }
}

impl<T: SpanExporter> SpanExporter for Counted<T> {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let count = batch.len();
        self.room.add_permits(count);
        self.inner.export(batch).await.inspect_err(|_| self.dropped.increment(count as u64))
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.inner.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.inner.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.inner.set_resource(resource);
    }
}
