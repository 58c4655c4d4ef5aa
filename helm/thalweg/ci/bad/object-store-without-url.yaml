# says: broker.objectStore has values but no store
broker: {objectStore: {byDefault: true}}
