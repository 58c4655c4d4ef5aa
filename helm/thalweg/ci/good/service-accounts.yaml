# Pods authenticate with the tokens of their service accounts.
accessControl:
  mode: required
  adminToken: {existingSecret: admins}
  oidc: {issuer: "https://kubernetes.default.svc.cluster.local", useServiceAccount: true}
