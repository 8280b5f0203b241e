//! Tests that a certificate is valid only for its own node (row 44 of docs/internals/bad-input.md). A caller with a
//! certificate of the cluster that claims to be another member is refused before any request is read.

use super::alone::{Alone, ME, Result, caller, identity};

#[tokio::test]
async fn a_node_with_its_own_certificate_cannot_claim_to_be_another() -> Result {
    let dir = tempfile::tempdir()?;
    let Alone { store, addr, mine, .. } = &Alone::begun(dir.path()).await?;

    let other = identity(dir.path(), "other")?;
    // First a member's id with another certificate, then another id with a member's certificate.
    for (identity, from, words) in [
        (other.clone(), ME, "you are node 000000000000000b with the certificate of other, but me is node"),
        (mine.clone(), ME + 1, "you are node 000000000000000c with the certificate of me, but me is node"),
    ] {
        for target in [Some((ME, "me")), None] {
            let refused = caller(dir.path(), identity.clone(), from)?
                .open(addr, target)
                .await
                .err()
                .ok_or("a link was made")?;
            assert!(refused.to_string().contains(words), "{refused}");
        }
    }
    // A node that is not a member yet may ask to become one.
    caller(dir.path(), other, ME + 1)?.open(addr, None).await?;
    store.shutdown().await;
    Ok(())
}
