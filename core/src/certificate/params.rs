//! Encoding of the cluster parameters in the root certificate's extension.

use crate::{
    ClusterId,
    params::{ClusterParams, Preset},
    util::read::Reader,
};
use alloc::vec::Vec;

/// OID of the extension: 2.25.N, where N is `Ifrt` in ASCII.
pub const PARAMS_OID: [u32; 3] = [2, 25, 0x4966_7274];

/// Format of the parameters, which is their first byte.
pub(super) const VERSION: u8 = 3;

impl ClusterParams {
    /// Encodes the parameters for the root's extension, as specified in docs/internals/wire.md.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut put = |field: &[u8]| bytes.extend_from_slice(field);

        put(&[VERSION]);
        put(&self.id.0);
        put(&[self.rings]);
        put(&self.members.to_be_bytes());
        put(&self.byzantine_ppm.to_be_bytes());
        put(&self.epsilon_ppm.to_be_bytes());
        put(&[preset_number(self.preset)]);
        put(&self.patience_ms.to_be_bytes());
        put(&self.lease_s.to_be_bytes());
        put(&self.max_clock_skew_s.to_be_bytes());
        put(&self.values_rate.to_be_bytes());

        bytes
    }

    /// Decodes the output of [`ClusterParams::encode`]. Returns `None` if the input is malformed or
    /// [`ClusterParams::check`] fails.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != VERSION {
            return None;
        }

        let params = Self {
            id: ClusterId(reader.array()?),
            rings: reader.u8()?,
            members: read_u32(&mut reader)?,
            byzantine_ppm: read_u32(&mut reader)?,
            epsilon_ppm: read_u32(&mut reader)?,
            preset: preset(reader.u8()?)?,
            patience_ms: read_u32(&mut reader)?,
            lease_s: read_u32(&mut reader)?,
            max_clock_skew_s: read_u32(&mut reader)?,
            values_rate: read_u32(&mut reader)?,
        };
        reader.end()?;

        params.check().is_ok().then_some(params)
    }
}

fn read_u32(reader: &mut Reader<'_>) -> Option<u32> {
    reader.array().map(u32::from_be_bytes)
}

fn preset_number(preset: Preset) -> u8 {
    match preset {
        Preset::Lan => 1,
        Preset::Wan => 2,
        Preset::Local => 3,
    }
}

fn preset(number: u8) -> Option<Preset> {
    [Preset::Lan, Preset::Wan, Preset::Local]
        .into_iter()
        .find(|preset| preset_number(*preset) == number)
}
