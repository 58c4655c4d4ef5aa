package thalweg

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"unicode/utf16"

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
	var order binary.ByteOrder = binary.LittleEndian
	if bytes.HasPrefix(data, []byte{0xfe, 0xff}) {
		order = binary.BigEndian
	} else if !bytes.HasPrefix(data, []byte{0xff, 0xfe}) {
		return bytes.TrimPrefix(data, []byte("\ufeff")), err
	}
	var units []uint16
	for at := 2; at+1 < len(data); at += 2 {
		units = append(units, order.Uint16(data[at:]))
	}
	return []byte(string(utf16.Decode(units))), err
}

// checkPlaintext refuses to send a token over a network without TLS, unless the application allows that.
func checkPlaintext(address string, isAllowed bool) error {
	host, _, _ := net.SplitHostPort(address)
	// Names other than localhost can have any address.
	isLoopback := strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
	if isLoopback || isAllowed || os.Getenv("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS") == "true" {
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
