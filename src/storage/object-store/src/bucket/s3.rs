//! The settings that only S3 has: its endpoints, checksums and private CAs.

use super::SettingError;
use super::settings::{Environment, Settings};
use object_store::Certificate;
use url::Url;

/// The domain of most regions. `object_store` knows no other one.
const USUAL_DOMAIN: &str = "amazonaws.com";
const VIRTUAL_HOSTED: &str = "aws_virtual_hosted_style_request";

/// Adds the defaults for the region. Fails if objects would go to another place than the URL names.
pub(super) fn complete(settings: &mut Settings, url: &Url) -> Result<(), SettingError> {
    check_endpoint(settings, url)?;
    let region = settings.get("aws_region").or(settings.get("aws_default_region"));
    let region = region.unwrap_or_default().to_owned();
    let domain = domain_of(&region);
    if let Some(bucket) = bucket_of(url)
        && domain != USUAL_DOMAIN
    {
        let service = if settings.is_on(VIRTUAL_HOSTED) { format!("{bucket}.s3") } else { "s3".to_owned() };
        settings.set_default("aws_endpoint", &format!("https://{service}.{region}.{domain}"));
        settings.set_default("aws_endpoint_url_sts", &format!("https://sts.{region}.{domain}"));
    }
    // Object Lock needs a checksum with each write. Some other servers refuse this header.
    let is_aws = match endpoint(settings) {
        Some(endpoint) => endpoint.contains(domain),
        None => bucket_of(url).is_some() || url.authority().ends_with(domain),
    };
    if is_aws {
        settings.set_default("aws_checksum_algorithm", "sha256");
    }
    Ok(())
}

/// Refuses contradictions. Choosing one side could hide the objects that are stored already.
fn check_endpoint(settings: &Settings, url: &Url) -> Result<(), SettingError> {
    let Some(used) = endpoint(settings) else { return Ok(()) };
    let differs =
        |named: &str| !named.is_empty() && named.trim_end_matches('/') != used.trim_end_matches('/');
    if url.query_pairs().any(|(name, value)| name == "endpoint" && differs(&value)) {
        let message = "AWS_ENDPOINT_URL_S3 differs from the option endpoint in the URL; remove one of them";
        return Err(SettingError(message.to_owned()));
    }
    if let Some(bucket) = bucket_of(url)
        && settings.is_on(VIRTUAL_HOSTED)
        && !used.contains(&format!("/{bucket}"))
    {
        return Err(SettingError(format!(
            "with virtual_hosted_style_request, the endpoint must name the bucket: https://{bucket}.HOST"
        )));
    }
    Ok(())
}

/// The endpoint that `object_store` uses, if one is set.
fn endpoint(settings: &Settings) -> Option<&str> {
    settings.get("aws_endpoint_url_s3").or(settings.get("aws_endpoint"))
}

/// Returns `None` for an `https://` URL, whose host is the server.
fn bucket_of(url: &Url) -> Option<&str> {
    if url.scheme() == "https" { None } else { url.host_str() }
}

fn domain_of(region: &str) -> &'static str {
    match region.split_once('-') {
        Some(("cn", _)) => "amazonaws.com.cn",
        Some(("eusc", _)) => "amazonaws.eu",
        _ => USUAL_DOMAIN,
    }
}

/// Reads the certificates in `AWS_CA_BUNDLE`.
pub(super) fn private_cas(environment: &Environment) -> Result<Vec<Certificate>, SettingError> {
    let Some(path) = environment.get("AWS_CA_BUNDLE") else { return Ok(Vec::new()) };
    // An error must not show the variable's value, so it names the variable instead of the path.
    let name = "the file in AWS_CA_BUNDLE";
    let bytes = std::fs::read(path).map_err(|error| SettingError(format!("cannot read {name}: {error}")))?;
    let cas = thalweg_tls::parse_cas(name, &bytes).map_err(|error| SettingError(error.to_string()))?;
    cas.iter().map(|ca| Ok(Certificate::from_der(ca)?)).collect()
}
