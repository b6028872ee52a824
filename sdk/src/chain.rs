//! A module that calls several fragments one after the other.
//!
//! Entering the sandbox costs as much as running a fragment of a few rules, while a call inside it is
//! almost free. The module is the same for every version. If [`crate::Code`] has its machine code
//! under [`digest`], an evaluator enters the sandbox once for up to eight fragments of a trigger.

use std::sync::LazyLock;

use cairn_merkle::Digest;

/// Maximum number of fragments that one instance calls.
pub(crate) const LINKS: usize = 8;

/// Builds the module. It imports a fixed number of `eval(ctx, out)` functions and exports
/// `eval(ctx, out, count)`, which calls the first `count` of them.
#[must_use]
pub fn wasm() -> Vec<u8> {
    const LINKS_BYTE: u8 = LINKS as u8;
    const I32: u8 = 0x7f;
    // Every number here is below 128, so its LEB128 encoding is one byte.
    let sized = |bytes: &[u8]| [&[bytes.len() as u8], bytes].concat();
    let section =
        |id: u8, count: u8, items: &[u8]| [vec![id], sized(&[&[count], items].concat())].concat();
    // local.get 0; local.get 1; call link; local.get 2; i32.const link + 1; i32.eq; br_if 0
    let call = |link: u8| [0x20, 0, 0x20, 1, 0x10, link, 0x20, 2, 0x41, link + 1, 0x46, 0x0d, 0];
    // No locals, the calls, end.
    let body: Vec<u8> =
        [0].into_iter().chain((0..LINKS_BYTE).flat_map(call)).chain([0x0b]).collect();
    let types = section(1, 2, &[0x60, 2, I32, I32, 0, 0x60, 3, I32, I32, I32, 0]);
    let imports = section(2, LINKS_BYTE, &[0; 4 * LINKS]);
    let functions = section(3, 1, &[1]);
    let exports = section(7, 1, &[sized(b"eval"), vec![0, LINKS_BYTE]].concat());
    let code = section(10, 1, &sized(&body));
    [b"\0asm\x01\0\0\0".to_vec(), types, imports, functions, exports, code].concat()
}

/// The digest of [`wasm`].
#[must_use]
pub fn digest() -> Digest {
    static DIGEST: LazyLock<Digest> = LazyLock::new(|| Digest::of(&wasm()));
    *DIGEST
}
