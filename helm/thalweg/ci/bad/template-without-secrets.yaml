# says: the Job that creates the Secret demo-thalweg-tls is off
rbac: {create: false}
tls: {mode: required}
accessControl: {mode: "off"}
