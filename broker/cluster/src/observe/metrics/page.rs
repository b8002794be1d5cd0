//! Encodes the metric families and samples of one scrape.

use std::fmt;

use millrace_model::observe::histogram::Reading;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, EncodeLabelSet, MetricEncoder,
    NoLabelSet,
};
use prometheus_client::metrics::MetricType;

/// A metric family's descriptor. A counter's name omits `_total`; the help is a full sentence.
#[derive(Clone, Copy)]
pub(super) struct Family {
    kind: MetricType,
    name: &'static str,
    help: &'static str,
}

/// A counter family.
pub(super) const fn counter(name: &'static str, help: &'static str) -> Family {
    let kind = MetricType::Counter;
    Family { kind, name, help }
}

/// A gauge family.
pub(super) const fn gauge(name: &'static str, help: &'static str) -> Family {
    let kind = MetricType::Gauge;
    Family { kind, name, help }
}

/// A histogram family of durations, in seconds.
pub(super) const fn time(name: &'static str, help: &'static str) -> Family {
    let kind = MetricType::Histogram;
    Family { kind, name, help }
}

/// The value of a counter or gauge.
pub(super) trait Number: Copy + EncodeCounterValue + EncodeGaugeValue {}

impl<N: Copy + EncodeCounterValue + EncodeGaugeValue> Number for N {}

/// Writes metric families in order.
pub(super) struct Page<'a>(pub(super) DescriptorEncoder<'a>);

impl Page<'_> {
    /// Writes a family with one sample and no label.
    pub(super) fn one(&mut self, family: Family, value: impl Number) -> fmt::Result {
        let samples = self.head(family)?;
        sample(family.kind, samples, value)
    }

    /// Writes a family with one sample per label set. The descriptor is written even without any.
    pub(super) fn many<L: EncodeLabelSet, N: Number>(
        &mut self,
        family: Family,
        samples: impl Iterator<Item = (L, N)>,
    ) -> fmt::Result {
        let mut family_samples = self.head(family)?;
        for (labels, value) in samples {
            sample(family.kind, family_samples.encode_family(&labels)?, value)?;
        }
        Ok(())
    }

    /// Writes a histogram without a label.
    pub(super) fn time(&mut self, family: Family, times: &Reading) -> fmt::Result {
        histogram(self.head(family)?, times)
    }

    /// Writes a histogram for each set of labels.
    pub(super) fn times<L: EncodeLabelSet>(
        &mut self,
        family: Family,
        samples: impl Iterator<Item = (L, Reading)>,
    ) -> fmt::Result {
        let mut family_samples = self.head(family)?;
        for (labels, times) in samples {
            histogram(family_samples.encode_family(&labels)?, &times)?;
        }
        Ok(())
    }

    fn head(&mut self, family: Family) -> Result<MetricEncoder<'_>, fmt::Error> {
        let Family { kind, name, help } = family;
        self.0.encode_descriptor(name, help, None, kind)
    }
}

fn sample(kind: MetricType, mut encoder: MetricEncoder<'_>, value: impl Number) -> fmt::Result {
    match kind {
        MetricType::Counter => encoder.encode_counter::<NoLabelSet, _, u64>(&value, None),
        _ => encoder.encode_gauge(&value),
    }
}

fn histogram(mut encoder: MetricEncoder<'_>, times: &Reading) -> fmt::Result {
    encoder.encode_histogram::<NoLabelSet>(times.sum, times.count, &times.buckets, None)
}
