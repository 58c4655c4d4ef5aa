# says: set accessControl.mode to required for a new release
prepare: {enabled: false}
