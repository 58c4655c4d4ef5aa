//! Binds a producer id to the principal that got it. The id contains the proof, so no broker must store it.
//!
//! ```text
//!   | 1 | 20 bits of HMAC(key of the cluster, number, principal) | number: 32 bits |
//! ```

use ring::hmac;
use thalweg_types::ProducerId;
use thalweg_types::access::Principal;

/// The bits of an id that hold the proof.
const PROOF: i64 = ((1 << 20) - 1) << 32;

/// The id with the number of `unused` that only `owner` may write with outside of transactions. Without an owner,
/// nobody may: such ids are for transactional ids, which can change their principal.
pub fn owned(key: &[u8; 16], owner: Option<&Principal>, unused: ProducerId) -> ProducerId {
    let number = unused.get() & i64::from(u32::MAX);
    let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
    // Where no proof is checked, all bits of the number keep the ids apart.
    mac.update(&if owner.is_some() { number } else { unused.get() }.to_be_bytes());
    mac.update(owner.map_or("", Principal::as_str).as_bytes());
    let proof = i64::from_be_bytes(*mac.sign().as_ref().first_chunk().expect("SHA-256 has 32 bytes"));
    ProducerId(ProducerId::OWNED.start | (proof & PROOF) | number)
}

/// Whether `caller` has got this id.
pub fn is_owner(key: &[u8; 16], caller: &Principal, id: ProducerId) -> bool {
    owned(key, Some(caller), id) == id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_proves_only_its_own_principal() {
        let (key, [red, blue]) = ([7; 16], ["red", "blue"].map(|name| Principal::user(name).unwrap()));
        for number in [0, 1, 4_711, (1 << 47) + 5].map(ProducerId) {
            let (id, transactional) = (owned(&key, Some(&red), number), owned(&key, None, number));
            assert!(id.has_owner() && transactional.has_owner());
            assert!(is_owner(&key, &red, id));
            assert!(
                !is_owner(&key, &blue, id)
                    && !is_owner(&[8; 16], &red, id)
                    && !is_owner(&key, &red, transactional)
            );
        }
    }
}
