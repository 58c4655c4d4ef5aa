# says: mirrors has the name old twice
mirrors: [{name: old, from: ["a:9092"]}, {name: old, from: ["b:9092"]}]
