//! The encoding of blobs in JSON: standard base64, with vector instructions where the library has them.

use base64::Engine;

/// Returns the codec of blobs in requests and answers.
#[must_use]
pub fn blob_codec() -> &'static impl Engine {
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    {
        use base64::engine::{Simd, general_purpose::PAD};
        static DETECTED: std::sync::LazyLock<Simd> = std::sync::LazyLock::new(|| Simd::standard(PAD));
        &*DETECTED
    }
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    &base64::engine::general_purpose::STANDARD
}
