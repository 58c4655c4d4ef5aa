# says: useServiceAccount needs accessControl.oidc.issuer
accessControl: {oidc: {useServiceAccount: true}}
