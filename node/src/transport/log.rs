//! Link-related log messages that peers can trigger at will. Each has its own throttle.

use super::{
    event::{CloseReason, describe_close},
    link::{Link, Stage},
    tls::OWN_CERTIFICATE,
};
use crate::{Notice, limits::LogThrottle};
use ifrit_core::MemberId;
use quinn_proto::{ConnectionError, TransportErrorCode};
use rustls::AlertDescription;
use std::time::Instant;

#[derive(Default)]
pub(super) struct LinkLog {
    failed_accepts: LogThrottle,
    failed_dials: LogThrottle,
    malformed: LogThrottle,
    /// The latest rejection of the local certificate that has not been reported.
    rejection: Option<Notice>,
}

impl LinkLog {
    /// Logs why a link ended. Failed handshakes are logged at info level, because they are the only
    /// symptom of a bad certificate or clock.
    pub(super) fn lost(&mut self, link: &Link, at: Instant, error: &ConnectionError) {
        let addr = link.remote_addr();
        let reason = describe_close(error);

        // The address is not remembered, because a load balancer may lead to a peer next time.
        if reason.contains(OWN_CERTIFICATE) {
            tracing::debug!(%addr, "a seed address leads to this member");
            return;
        }

        // A peer may have expected another cluster, or a member that had this address before.
        let is_misdirected =
            reason.contains("another cluster") || reason.contains("NotValidForName");

        // This is only the peer's claim, so it has no effect on readiness.
        if is_rejection(error) && !is_misdirected {
            self.rejection = Some(Notice::CertificateRejected { addr, reason: reason.clone() });
        }

        let (throttle, message) = match (link.stage(), link.is_incoming()) {
            (Stage::Handshake, true) if !is_cancellation(error) => {
                (&mut self.failed_accepts, "incoming handshake failed")
            }
            (Stage::Handshake | Stage::Unconfirmed { .. }, false) => {
                (&mut self.failed_dials, "dial failed")
            }
            _ => {
                tracing::debug!(%addr, member = ?link.member(), %reason, "link lost");
                return;
            }
        };

        match throttle.check(at) {
            Some(suppressed) => tracing::info!(%addr, %reason, suppressed, "{message}"),
            None => tracing::debug!(%addr, %reason, "{message}"),
        }
    }

    pub(super) fn take_rejection(&mut self) -> Option<Notice> {
        self.rejection.take()
    }

    pub(super) fn malformed(&mut self, member: Option<MemberId>, at: Instant) {
        if let Some(suppressed) = self.malformed.check(at) {
            tracing::warn!(?member, suppressed, "closing link: peer sent invalid frames");
        }
    }
}

/// Returns `true` if the peer cancelled its dial, as it does when another link to the local member
/// is established first. That is not a failure and must not count against the throttle.
fn is_cancellation(error: &ConnectionError) -> bool {
    let ConnectionError::ConnectionClosed(close) = error else { return false };
    close.error_code == TransportErrorCode::APPLICATION_ERROR
}

/// Returns `true` if the peer closed a link because it does not accept the local certificate.
fn is_rejection(error: &ConnectionError) -> bool {
    use AlertDescription::{BadCertificate, CertificateExpired, CertificateUnknown};
    match error {
        ConnectionError::ApplicationClosed(close) => {
            close.error_code == CloseReason::Expired.code()
        }
        ConnectionError::ConnectionClosed(close) => {
            [BadCertificate, CertificateExpired, CertificateUnknown]
                .into_iter()
                .any(|alert| close.error_code == TransportErrorCode::crypto(alert.into()))
        }
        _ => false,
    }
}
