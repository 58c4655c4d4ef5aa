# A shared folder needs no egress rule. A point's id in quotes keeps all its digits.
tls: {mode: "off"}
accessControl: {mode: "off"}
broker:
  backup: {url: "file:///backups"}
  extraVolumes: [{name: backups, persistentVolumeClaim: {claimName: backups}}]
  extraVolumeMounts: [{name: backups, mountPath: /backups}]
networkPolicy: {enabled: true, egress: {restricted: true}}
restore: {enabled: true, point: "9007199254740993", withAccess: true, allowOpen: true}
