//! What an attempt stores for a restart of its node.

use std::{fs, io};

use attempt::internals::stored::{VARIABLES, read_or_write};

#[test]
fn an_attempt_goes_on_with_the_variables_that_it_began_with() -> io::Result<()> {
    let dir = tempfile::tempdir()?;
    let of = |value: &str| vec![("DEPLOY".to_owned(), value.to_owned())];
    assert_eq!(read_or_write(dir.path(), VARIABLES, of("yes"))?, of("yes"));
    assert_eq!(read_or_write(dir.path(), VARIABLES, of("no"))?, of("yes"));
    fs::write(dir.path().join(VARIABLES), "{")?;
    assert!(read_or_write(dir.path(), VARIABLES, of("no")).is_err());
    Ok(())
}
