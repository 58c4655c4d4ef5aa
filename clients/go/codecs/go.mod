module github.com/thalweg-dev/thalweg/clients/go/codecs

go 1.27.0

require (
	github.com/iskorotkov/avro/v2 v2.36.0
	github.com/santhosh-tekuri/jsonschema/v6 v6.0.3
)

require (
	github.com/go-viper/mapstructure/v2 v2.6.0 // indirect
	github.com/modern-go/reflect2 v1.0.2 // indirect
	golang.org/x/text v0.45.0 // indirect
)
