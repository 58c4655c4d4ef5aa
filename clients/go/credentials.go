package thalweg

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// TokenFile returns a value for [ClientOptions.Token] that reads the file for each request. So another program can
// renew the token.
func TokenFile(path string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) {
		text, err := readText(path)
		return string(text), err
	}
}

// readText reads a text file, also if it was saved on Windows.
func readText(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	return text, err
}

// checkPlaintext refuses to send a token over a network without TLS, unless the application allows that.
func (c *Client) checkPlaintext(address string) error {
	host, _, _ := net.SplitHostPort(address)
	// Names other than localhost can have any address.
	isLoopback := strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
	if c.token == nil || c.transport.Info().SecurityProtocol == "tls" || isLoopback || c.allowsPlaintext {
		return nil
	}
	return fmt.Errorf("thalweg: without TLS, everyone on the network to %s could read the token; set TLS or "+
		"THALWEG_TLS_CA_FILE, or accept that with AllowPlaintextCredentials or THALWEG_ALLOW_PLAINTEXT_CREDENTIALS=true", address)
}

func transportCredentials(config *tls.Config) (credentials.TransportCredentials, error) {
	if config != nil {
		return credentials.NewTLS(config), nil
	}
	ca, cert, key := os.Getenv("THALWEG_TLS_CA_FILE"), os.Getenv("THALWEG_TLS_CERT_FILE"), os.Getenv("THALWEG_TLS_KEY_FILE")
	if ca+cert+key == "" {
		return insecure.NewCredentials(), nil
	}
	config = &tls.Config{}
	if ca != "" {
		pem, err := readText(ca)
		if err != nil {
			return nil, err
		}
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("thalweg: %s has no certificate in PEM format", ca)
		}
	}
	if cert+key != "" {
		certPEM, certErr := readText(cert)
		keyPEM, keyErr := readText(key)
		pair, err := tls.X509KeyPair(certPEM, keyPEM)
		if err != nil {
			return nil, fmt.Errorf("thalweg: THALWEG_TLS_CERT_FILE and THALWEG_TLS_KEY_FILE: %w", errors.Join(certErr, keyErr, err))
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return credentials.NewTLS(config), nil
}
