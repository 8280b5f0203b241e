//! Parses options that are lists of numbers, such as `1,64,1024`.

/// The value of a list option: 1 to [`MAX_STAGES`] numbers, one for each benchmark stage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NumberList(pub Vec<usize>);

pub const MAX_STAGES: usize = 16;

/// Parses a comma-separated list of numbers, each between `min` and `max` inclusive.
pub fn parse_list(text: &str, min: usize, max: usize) -> Result<NumberList, String> {
    let number = |part: &str| match part.trim().parse() {
        Ok(number) if (min..=max).contains(&number) => Ok(number),
        _ => Err(format!("{part:?} is not a number from {min} to {max}")),
    };
    let numbers: Vec<_> = text.split(',').map(number).collect::<Result<_, _>>()?;
    if numbers.len() > MAX_STAGES {
        return Err(format!("{} numbers are too many: at most {MAX_STAGES} are allowed", numbers.len()));
    }
    Ok(NumberList(numbers))
}
