//! The values that AWS accepts for an attribute of type `Number`.

const DIGITS_MAX: usize = 38;
const MAGNITUDES: std::ops::RangeInclusive<f64> = 1e-128..=1e126;

pub fn check_number(value: &str) -> Result<(), String> {
    let (mantissa, exponent) = value.split_once(['e', 'E']).unwrap_or((value, "0"));
    let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
    let digits = unsigned.replacen('.', "", 1);
    let significant = digits.trim_matches('0');
    let is_decimal = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let is_in_range =
        || value.parse::<f64>().is_ok_and(|number| MAGNITUDES.contains(&number.abs()));
    if is_decimal
        && exponent.parse::<i32>().is_ok()
        && significant.len() <= DIGITS_MAX
        && (significant.is_empty() || is_in_range())
    {
        return Ok(());
    }
    let excerpt: String = value.chars().take(60).collect();
    Err(format!(
        "{excerpt:?} is not a number that AWS accepts, such as 12 or -0.5, with up to {DIGITS_MAX} digits"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_decimal_numbers_within_the_limits_of_aws_pass() {
        for number in ["0", "-0.0", "12", "+12.50", ".5", "1e126", "1E-128", &"9".repeat(38)] {
            assert_eq!(check_number(number), Ok(()), "{number}");
        }
        for other in [
            "",
            " 1",
            "1,5",
            "1.2.3",
            "-",
            "1e",
            "NaN",
            "inf",
            "0x1",
            "1e127",
            "1e-999",
            &"9".repeat(39),
        ] {
            assert!(check_number(other).is_err(), "{other}");
        }
    }
}
