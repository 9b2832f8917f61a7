//! The queue or topic of a message, and the endpoint and region that its address implies.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Service {
    #[default]
    Sqs,
    Sns,
}

impl Service {
    /// The service's name in a SigV4 signature.
    pub fn name(self) -> &'static str {
        match self {
            Service::Sqs => "sqs",
            Service::Sns => "sns",
        }
    }
}

#[derive(Debug)]
pub struct Target {
    pub service: Service,
    /// The queue's URL or the topic's ARN.
    pub address: String,
    pub endpoint: String,
    pub region: String,
}

impl Target {
    /// Parses a queue URL or a topic ARN. `endpoint` and `region` override the ones that it
    /// implies.
    pub fn new(
        service: Service,
        address: &str,
        endpoint: Option<&str>,
        region: Option<&str>,
    ) -> Result<Target, String> {
        let (implied_endpoint, implied_region) = match service {
            Service::Sqs => parse_queue_url(address)?,
            Service::Sns => parse_topic_arn(address)?,
        };
        let region = region
            .or(implied_region)
            .ok_or_else(|| format!("{address:?} names no region; add the setting `region`"))?;
        if region.is_empty()
            || !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        {
            return Err(format!("{region:?} is not a valid region; write it as in \"eu-west-1\""));
        }
        let endpoint = endpoint.map_or(implied_endpoint, str::to_owned);
        Ok(Target { service, address: address.into(), endpoint, region: region.into() })
    }

    pub fn is_fifo(&self) -> bool {
        self.address.ends_with(".fifo")
    }
}

/// Returns the endpoint, and the region if the host name contains one.
fn parse_queue_url(url: &str) -> Result<(String, Option<&str>), String> {
    let [scheme @ ("https:" | "http:"), "", host, _, ..] = url.split('/').collect::<Vec<_>>()[..]
    else {
        return Err(format!(
            "{url:?} is not a queue URL; write https://sqs.REGION.amazonaws.com/ACCOUNT/NAME"
        ));
    };
    let region = host.split('.').skip_while(|label| !matches!(*label, "sqs" | "sqs-fips")).nth(1);
    Ok((format!("{scheme}//{host}/"), region))
}

/// Returns the endpoint and the region.
fn parse_topic_arn(arn: &str) -> Result<(String, Option<&str>), String> {
    let ["arn", partition, "sns", region, _, _] = arn.split(':').collect::<Vec<_>>()[..] else {
        return Err(format!("{arn:?} is not a topic ARN; write arn:aws:sns:REGION:ACCOUNT:NAME"));
    };
    let domain = match partition {
        "aws-cn" => "amazonaws.com.cn",
        "aws-eusc" => "amazonaws.eu",
        _ => "amazonaws.com",
    };
    Ok((format!("https://sns.{region}.{domain}/"), Some(region)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_implies_endpoint_and_region() {
        for (service, address, host, region) in [
            (
                Service::Sqs,
                "https://sqs.eu-west-1.amazonaws.com/1/q",
                "sqs.eu-west-1.amazonaws.com",
                "eu-west-1",
            ),
            (
                Service::Sqs,
                "https://v.sqs.us-east-2.vpce.amazonaws.com/1/q",
                "v.sqs.us-east-2.vpce.amazonaws.com",
                "us-east-2",
            ),
            (
                Service::Sns,
                "arn:aws-eusc:sns:eusc-de-east-1:1:t",
                "sns.eusc-de-east-1.amazonaws.eu",
                "eusc-de-east-1",
            ),
            (Service::Sns, "arn:aws:sns:eu-west-1:1:t", "sns.eu-west-1.amazonaws.com", "eu-west-1"),
            (
                Service::Sns,
                "arn:aws-cn:sns:cn-north-1:1:t",
                "sns.cn-north-1.amazonaws.com.cn",
                "cn-north-1",
            ),
        ] {
            let target = Target::new(service, address, None, None).unwrap();

            assert_eq!((target.endpoint, &*target.region), (format!("https://{host}/"), region));
        }
    }
}
