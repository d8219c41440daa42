//! Logging to stderr.

use crate::{
    output::stream::Stream,
    settings::values::{LogFilter, LogFormat},
};
use anyhow::Context;
use tracing_subscriber::{
    EnvFilter, Layer, Registry, layer::SubscriberExt, reload, util::SubscriberInitExt,
};

/// Handle for changing the log level at runtime.
#[derive(Clone, Debug)]
pub(crate) struct Logging(reload::Handle<EnvFilter, Registry>);

impl Logging {
    /// Installs the global subscriber. Must be called at most once per process.
    pub(crate) fn start(filter: &LogFilter, format: LogFormat) -> Self {
        let (filter, handle) = reload::Layer::new(filter.filter());
        let lines = tracing_subscriber::fmt::layer()
            .with_writer(|| Stream::Stderr)
            .with_ansi(Stream::Stderr.has_colours());
        let lines = match format {
            LogFormat::Text => lines.boxed(),
            LogFormat::Json => lines.json().with_span_list(false).boxed(),
        };

        tracing_subscriber::registry().with(filter).with(lines).init();
        Self(handle)
    }

    pub(crate) fn set(&self, filter: &LogFilter) -> anyhow::Result<()> {
        self.0.reload(filter.filter()).context("failed to change the log level")
    }
}
