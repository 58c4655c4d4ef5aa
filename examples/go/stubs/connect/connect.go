// Package connect connects to a broker. Two environment variables, which the command line uses too, turn on TLS and send a
// token:
//
//   - THALWEG_TLS_CA_FILE: a PEM file with the certificate of the CA that signed the broker's certificate
//   - THALWEG_TOKEN_FILE: a file with a token, for clusters with access control
package connect

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// To returns a connection to the broker at endpoint, which is HOST:PORT.
func To(endpoint string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	transport := insecure.NewCredentials()
	if file := os.Getenv("THALWEG_TLS_CA_FILE"); file != "" {
		var err error
		if transport, err = credentials.NewClientTLSFromFile(file, ""); err != nil {
			return nil, err
		}
	}
	options = append(options, grpc.WithTransportCredentials(transport))
	if file := os.Getenv("THALWEG_TOKEN_FILE"); file != "" {
		host, _, _ := net.SplitHostPort(endpoint)
		isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
		isAllowed := os.Getenv("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS") == "true"
		if transport.Info().SecurityProtocol != "tls" && !isLoopback && !isAllowed {
			return nil, errors.New("without TLS, everyone on the network could read the token; " +
				"set THALWEG_TLS_CA_FILE, or THALWEG_ALLOW_PLAINTEXT_CREDENTIALS=true")
		}
		options = append(options, grpc.WithPerRPCCredentials(tokenFile(file)))
	}
	return grpc.NewClient(endpoint, options...)
}

// tokenFile is the path of a file with a token, which gRPC adds to each call.
type tokenFile string

// GetRequestMetadata reads the file for each call: tokens can expire, and this uses a renewed token at once.
func (file tokenFile) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	token, err := os.ReadFile(string(file))
	if err != nil {
		return nil, err
	}
	return map[string]string{"authorization": "Bearer " + strings.TrimSpace(string(token))}, nil
}

// RequireTransportSecurity returns false, because To has decided whether the token needs TLS.
func (tokenFile) RequireTransportSecurity() bool { return false }
