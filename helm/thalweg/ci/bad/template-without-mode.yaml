# says: set tls.mode to required for a new release
tls: {mode: auto, existingSecret: mine}
