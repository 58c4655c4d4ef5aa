# Clients with certificates and tokens of other systems.
tls:
  mode: required
  existingSecret: servers
  clientCaSecret: clients
  publicSecret: public
accessControl:
  mode: required
  adminToken: {existingSecret: admin}
  oidc:
    issuer: https://login.example.com
    caSecret: login-ca
    principalClaim: email
    groupsClaim: groups
    providers:
      - {name: ci, issuer: "https://ci.example.com", groups-claim: teams}
