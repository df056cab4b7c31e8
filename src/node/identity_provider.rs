//! Signs people in with OpenID Connect: with the accounts of their company.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use futures::future::{BoxFuture, FutureExt as _};
use openidconnect::core::{CoreAuthenticationFlow, CoreClient, CoreProviderMetadata};
use openidconnect::{
    AuthorizationCode, ClientId, ClientSecret, CsrfToken, DiscoveryError, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, HttpRequest, HttpResponse, IssuerUrl, Nonce, PkceCodeChallenge,
    PkceCodeVerifier, RedirectUrl, Scope, TokenResponse as _,
};
use serde_json::json;
use tokio::sync::Semaphore;

use super::recent::Recent;
use crate::command_language::people::digest;
use crate::config::Settings;
use crate::config::sections::PersonClaim;
use crate::server::access::{Account, IdentityProvider, SignIn, SignInSecrets};
use tanist_model::basics::ids::Person;
use tanist_platform::http_client::{authorities, http_client};
use tanist_platform::text_file;

const TIMEOUT: Duration = Duration::from_secs(10);

/// How long the provider's addresses and keys, or a failure to fetch them, are cached. A new key of
/// the provider applies after this time.
const PROVIDER_KEPT_FOR: Duration = Duration::from_secs(10);

/// The limit of concurrent sign-ins, so that strangers cannot use the node to overload the identity
/// provider.
const SIGN_INS_MAX: usize = 8;
const CROWDED: &str = "too many people are signing in: try again";

/// A client that knows the addresses of the provider.
type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

#[derive(Debug)]
pub(super) struct OpenIdConnect {
    issuer: String,
    client_id: String,
    secret_file: Option<PathBuf>,
    ca: Option<PathBuf>,
    name: PersonClaim,
    /// The addresses and keys of the provider.
    provider: Recent<Result<CoreProviderMetadata, Arc<DiscoveryError<reqwest::Error>>>>,
    /// Limits the number of people who are signing in.
    free: Semaphore,
}

impl OpenIdConnect {
    pub(super) fn from_settings(settings: &Settings) -> Option<Self> {
        let api = &settings.api;
        Some(Self {
            issuer: api.oidc_issuer.clone()?,
            client_id: api.oidc_client_id.clone()?,
            secret_file: api.oidc_secret_file.clone(),
            ca: api.oidc_tls_ca.clone(),
            name: api.oidc_name,
            provider: Recent::for_duration(PROVIDER_KEPT_FOR),
            free: Semaphore::new(SIGN_INS_MAX),
        })
    }

    async fn connect(&self, back_to: String, http: &reqwest::Client) -> anyhow::Result<Client> {
        let issuer = IssuerUrl::new(self.issuer.clone()).context("api.oidc.issuer is not a URL")?;
        let send = |request| send(http.clone(), request);
        let discover = async {
            let found = CoreProviderMetadata::discover_async(issuer, &send).await;
            found.map_err(Arc::new)
        };
        let provider = self
            .provider
            .get(discover)
            .await
            .with_context(|| format!("{} does not respond as expected", self.issuer))?;

        let secret = self.secret_file.as_ref().map(|file| {
            let secret = text_file::read(file)
                .and_then(|text| Ok(text_file::secret(&text)?.trim().to_owned()))
                .with_context(|| format!("cannot read {}", file.display()))?;
            Ok::<_, anyhow::Error>(ClientSecret::new(secret))
        });
        let client = CoreClient::from_provider_metadata(
            provider,
            ClientId::new(self.client_id.clone()),
            secret.transpose()?,
        );

        Ok(client.set_redirect_uri(
            RedirectUrl::new(back_to).context("this page has no usable address")?,
        ))
    }

    fn http(&self) -> anyhow::Result<reqwest::Client> {
        let builder = http_client(&self.issuer).timeout(TIMEOUT);
        let builder = match &self.ca {
            Some(file) => {
                let authorities = text_file::read(file)
                    .and_then(authorities)
                    .with_context(|| format!("cannot read {}", file.display()))?;
                builder.tls_certs_merge(authorities)
            }
            None => builder,
        };
        Ok(builder.build()?)
    }

    async fn begin(&self, back_to: String) -> anyhow::Result<SignIn> {
        let _permit = self.free.try_acquire().context(CROWDED)?;
        let client = self.connect(back_to, &self.http()?).await?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let (page, state, nonce) = client
            .authorize_url(
                CoreAuthenticationFlow::AuthorizationCode,
                CsrfToken::new_random,
                Nonce::new_random,
            )
            .add_scopes(["profile", "email"].map(|scope| Scope::new(scope.to_owned())))
            .set_pkce_challenge(challenge)
            .url();

        let secrets = SignInSecrets {
            state: state.into_secret(),
            nonce: nonce.secret().clone(),
            verifier: verifier.into_secret(),
        };
        Ok(SignIn {
            page: page.into(),
            secrets,
        })
    }

    async fn finish(
        &self,
        back_to: String,
        code: String,
        secrets: SignInSecrets,
    ) -> anyhow::Result<Account> {
        let _permit = self.free.try_acquire().context(CROWDED)?;
        let http = self.http()?;
        let client = self.connect(back_to, &http).await?;
        let tokens = client
            .exchange_code(AuthorizationCode::new(code))?
            .set_pkce_verifier(PkceCodeVerifier::new(secrets.verifier))
            .request_async(&|request| send(http.clone(), request))
            .await?;
        let token = tokens.id_token().context("the response has no ID token")?;
        let claims = token.claims(&client.id_token_verifier(), &Nonce::new(secrets.nonce))?;

        let name = match self.name {
            PersonClaim::PreferredUsername => {
                claims.preferred_username().map(|name| name.to_string())
            }
            // Accept only a verified email address, because some providers let people enter any
            // address.
            PersonClaim::Email if claims.email_verified() != Some(true) => None,
            PersonClaim::Email => claims.email().map(|email| email.to_string()),
            PersonClaim::Sub => Some(claims.subject().to_string()),
        };

        let missing = || {
            anyhow!(
                "the account has no usable {}: see api.oidc.name in the settings",
                self.name
            )
        };
        let name = name.filter(|name| !name.trim().is_empty());
        let identity = json!([claims.issuer().as_str(), claims.subject().as_str()]);
        Ok(Account {
            person: Person(name.ok_or_else(missing)?),
            digest: digest(&identity.to_string()),
        })
    }
}

impl IdentityProvider for OpenIdConnect {
    fn begin(&self, back_to: String) -> BoxFuture<'_, anyhow::Result<SignIn>> {
        self.begin(back_to).boxed()
    }

    fn finish(
        &self,
        back_to: String,
        code: String,
        secrets: SignInSecrets,
    ) -> BoxFuture<'_, anyhow::Result<Account>> {
        self.finish(back_to, code, secrets).boxed()
    }
}

async fn send(
    client: reqwest::Client,
    request: HttpRequest,
) -> Result<HttpResponse, reqwest::Error> {
    let response = client.execute(request.try_into()?).await?;
    let status = response.status();
    let headers = response.headers().clone();
    let mut converted = HttpResponse::new(response.bytes().await?.into());
    *converted.status_mut() = status;
    *converted.headers_mut() = headers;
    Ok(converted)
}

#[cfg(test)]
mod tests {
    use openidconnect::core::CoreIdTokenClaims;

    use super::*;

    #[test]
    fn claims_that_auth0_and_cognito_send_as_text_are_read() {
        let claims = json!({
            "iss": "https://login.example.com/", "sub": "olga", "aud": "tanist", "iat": 1, "exp": 2,
            "updated_at": "2027-01-08T10:00:00.000Z", "email_verified": "true",
        });
        let claims: CoreIdTokenClaims = serde_json::from_str(&claims.to_string()).unwrap();
        assert_eq!(claims.email_verified(), Some(true));
    }
}
