//! Reads the symbols that a shared library imports and exports. The offsets are those of `elf(5)`. Pure.

/// A file with 64 bits, in little-endian order.
const START: &[u8] = b"\x7fELF\x02\x01";
const SECTION_BYTES: usize = 64;
const SYMBOL_BYTES: usize = 24;
const SHT_DYNSYM: usize = 11;

/// Returns None for a file in another format.
pub(super) fn dynamic_symbols(library: &[u8]) -> Option<Vec<&str>> {
    let first_section = number(library, 0x28, 8).filter(|_| library.starts_with(START))?;
    let count = number(library, 0x3c, 2)?;
    let sections: Vec<&[u8]> =
        library.get(first_section..)?.chunks_exact(SECTION_BYTES).take(count).collect();
    let table = sections.iter().find(|section| number(section, 4, 4) == Some(SHT_DYNSYM))?;
    let names = content(library, sections.get(number(table, 40, 4)?)?)?;

    let mut symbols = Vec::new();
    for symbol in content(library, table)?.chunks_exact(SYMBOL_BYTES) {
        let name = names.get(number(symbol, 0, 4)?..)?.split(|byte| *byte == 0).next()?;
        symbols.push(str::from_utf8(name).ok()?);
    }
    Some(symbols)
}

fn content<'a>(library: &'a [u8], section: &[u8]) -> Option<&'a [u8]> {
    library.get(number(section, 24, 8)?..)?.get(..number(section, 32, 8)?)
}

fn number(bytes: &[u8], offset: usize, length: usize) -> Option<usize> {
    let digits = bytes.get(offset..offset + length)?;
    Some(digits.iter().rev().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
}
