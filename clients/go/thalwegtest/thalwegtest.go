// Package thalwegtest helps to test applications: a temporary server, and records for handlers.
package thalwegtest

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
)

// DevServer is a running `thalweg dev`.
type DevServer struct {
	// Address is the address for [thalweg.NewClient].
	Address string
	command *exec.Cmd
	folder  string
}

// StartDev starts `thalweg dev` with free ports and without data, and waits until it is ready. The program is that of
// THALWEG_BINARY, or thalweg of the PATH. It gets the flags too.
func StartDev(flags ...string) (*DevServer, error) {
	folder, err := os.MkdirTemp("", "thalweg-")
	if err != nil {
		return nil, err
	}
	own := []string{"dev", "--data-dir=" + folder, "--listen=127.0.0.1:0", "--kafka-listen=127.0.0.1:0", "--http-listen=127.0.0.1:0"}
	command := exec.Command(cmp.Or(os.Getenv("THALWEG_BINARY"), "thalweg"), append(own, flags...)...)
	command.Env = slices.DeleteFunc(os.Environ(), func(one string) bool { return strings.HasPrefix(one, "THALWEG_") })
	var log strings.Builder
	command.Stderr = &log
	output, err := command.StdoutPipe()
	if err = errors.Join(err, command.Start()); err != nil {
		return nil, errors.Join(fmt.Errorf("%w; put thalweg on the PATH, or set THALWEG_BINARY", err), os.Remove(folder))
	}
	server := &DevServer{command: command, folder: folder}
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if address, isReady := strings.CutPrefix(lines.Text(), "ready on "); isReady {
			server.Address = address
			return server, nil
		}
	}
	server.Stop()
	return nil, fmt.Errorf("thalweg dev has ended: %s", &log)
}

// Stop ends the server, and deletes its data.
func (s *DevServer) Stop() {
	// It may have ended already.
	_, _, _ = s.command.Process.Kill(), s.command.Wait(), os.RemoveAll(s.folder)
}

// NewClient starts a server for one test, and returns a client of it. Both end with the test.
func NewClient(t testing.TB, flags ...string) *thalweg.Client {
	t.Helper()
	server, err := StartDev(flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Stop)
	client, err := thalweg.NewClient(server.Address, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
	return client
}

// MakeRecord returns a record with this value, at offset 0 of the topic "test". Change its fields as needed.
func MakeRecord(value string) *thalweg.Record {
	return &thalweg.Record{Topic: "test", Timestamp: time.UnixMilli(0), Value: []byte(value)}
}
