# says: needs broker.serviceAccount.create
broker: {serviceAccount: {annotations: {note: mine}}}
