# The commands in the pods must be allowed to send their token.
tls: {mode: "off"}
accessControl: {mode: required}
