//! Error codes that this library sends to peers. Applications use lower numbers.

/// [`Failure::code`](crate::Failure::code) if the member has no handler for requests;
/// [`Reset`](crate::StreamError::Reset) if it has none for streams.
pub const CODE_NO_HANDLER: u32 = 0xffff_ff00;
/// [`Failure::code`](crate::Failure::code) if too many requests are being answered;
/// [`Reset`](crate::StreamError::Reset) if too many streams are being handled.
pub const CODE_BUSY: u32 = 0xffff_ff01;
/// [`Failure::code`](crate::Failure::code) and [`Reset`](crate::StreamError::Reset) if the handler
/// panicked.
pub const CODE_PANIC: u32 = 0xffff_ff02;
/// [`Failure::code`](crate::Failure::code) if the handler took longer than
/// [`HANDLER_LIMIT`](crate::limits::HANDLER_LIMIT).
pub const CODE_TIMEOUT: u32 = 0xffff_ff03;
/// [`Reset`](crate::StreamError::Reset) if the other end was dropped before it finished.
pub const CODE_DROPPED: u32 = 0xffff_ff04;
/// [`Reset`](crate::StreamError::Reset) if a message exceeded
/// [`STREAM_MESSAGE_MAX`](crate::limits::STREAM_MESSAGE_MAX).
pub const CODE_TOO_LARGE: u32 = 0xffff_ff05;
