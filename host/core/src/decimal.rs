//! Compares JSON numbers exactly. Parsing them as floats would round long IDs and amounts.

use std::cmp::Ordering;

/// The number `0.DIGITS` times ten to the power of `exponent`. Equal numbers have equal fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decimal {
    /// -1, 0 or 1.
    sign: i8,
    exponent: i64,
    /// Without leading and trailing zeros.
    digits: String,
}

impl Decimal {
    /// Parses a number as JSON writes it.
    pub(crate) fn parse(text: &str) -> Option<Decimal> {
        let (sign, unsigned) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
        let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
        let has_leading_zero = whole.len() > 1 && whole.starts_with('0');
        let exponent_digits = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        if has_leading_zero || ![whole, fraction, exponent_digits].into_iter().all(is_digits) {
            return None;
        }
        let all = [whole, fraction].concat();
        let significant = all.trim_start_matches('0');
        if significant.is_empty() {
            return Some(Decimal { sign: 0, exponent: 0, digits: String::new() });
        }
        let overflow = if exponent.starts_with('-') { i64::MIN } else { i64::MAX };
        let shift = significant.len() as i64 - fraction.len() as i64;
        let exponent = exponent.parse().unwrap_or(overflow).saturating_add(shift);
        Some(Decimal { sign, exponent, digits: significant.trim_end_matches('0').into() })
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Decimal) -> Ordering {
        let by_size = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { by_size.reverse() } else { by_size })
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Decimal) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_ordered_by_their_exact_values() {
        let ascending: [&[&str]; 10] = [
            &["-1e400"],
            &["-10.5", "-1.05E+1"],
            &["-0.001", "-1e-3"],
            &["0", "-0", "0.00", "0e9"],
            &["0.1"],
            &["0.10000000000000000001"],
            &["100", "1e2", "100.00", "0.1e3"],
            &["9007199254740992"],
            &["9007199254740993"],
            &["1e99999999999999999999"],
        ];
        let ranked = ascending.iter().enumerate();
        let numbers = ranked.flat_map(|(rank, texts)| texts.iter().map(move |text| (rank, *text)));

        for (rank, text) in numbers.clone() {
            for (other_rank, other) in numbers.clone() {
                let order = Decimal::parse(text).unwrap().cmp(&Decimal::parse(other).unwrap());
                assert_eq!(order, rank.cmp(&other_rank), "{text} and {other}");
            }
        }
    }

    #[test]
    fn other_text_is_no_number() {
        for text in ["", "-", "007", "1.", ".5", "+1", "1e", "0x1", " 1", "true", "1.2.3"] {
            assert_eq!(Decimal::parse(text), None, "{text}");
        }
    }
}
