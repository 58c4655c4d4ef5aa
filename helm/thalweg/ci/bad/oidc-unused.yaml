# says: names an issuer, but access control is off
accessControl: {mode: "off", oidc: {issuer: "https://issuer.example.com"}}
