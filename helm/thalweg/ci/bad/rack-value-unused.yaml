# says: broker.rack.value is set but broker.rack.mode is podLabel
broker: {rack: {value: a}}
