// Logs in with each mechanism of franz-go. Arguments: bootstrap and the folder of the certificates.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	seeds, certs, password := kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), os.Args[2], os.Getenv("PASSWORD")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(certs + "/ca.crt")))
	own := []tls.Certificate{must(tls.LoadX509KeyPair(certs+"/client.crt", certs+"/client.key"))}
	logins := []kgo.Opt{
		kgo.SASL(plain.Auth{User: "alice", Pass: password}.AsMechanism()),
		kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha256Mechanism()),
		kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha512Mechanism()),
		kgo.SASL(oauth.Auth{Token: os.Getenv("TOKEN")}.AsMechanism()),
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots, Certificates: own}),
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, login := range logins {
		client := must(kgo.NewClient(seeds, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), login, kgo.AllowAutoTopicCreation()))
		must(client.ProduceSync(ctx, &kgo.Record{Topic: "logins"}).First())
		client.Close()
	}
	fmt.Println(len(logins), "logins")
}
