// Package testbed gives the SDK's tests real brokers, and a network that loses replies.
package testbed

import (
	"bytes"
	"cmp"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
)

// patience is generous, because only a failing test waits for it.
const patience = time.Minute

var processAttributes *syscall.SysProcAttr

// Main runs a package's tests. It hides the settings of a real cluster from them.
func Main(m *testing.M) {
	for _, setting := range os.Environ() {
		if name, _, _ := strings.Cut(setting, "="); strings.HasPrefix(name, "HQUEUE_") && name != "HQUEUE_BIN" {
			_ = os.Unsetenv(name)
		}
	}
	os.Exit(m.Run())
}

// Until waits for a condition.
func Until(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !condition(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for", what)
		}
	}
}

// Must returns the value, or panics with the error.
func Must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Output collects what a process or a logger writes.
type Output struct {
	mutex  sync.Mutex
	buffer bytes.Buffer
}

func (o *Output) Write(data []byte) (int, error) {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	return o.buffer.Write(data)
}

func (o *Output) String() string {
	o.mutex.Lock()
	defer o.mutex.Unlock()
	return o.buffer.String()
}

// Count returns how often the text has been written.
func (o *Output) Count(text string) int {
	return strings.Count(o.String(), text)
}

// Logger returns a logger that writes here.
func (o *Output) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(o, nil))
}

// A Broker is a standalone broker that ends with its test.
type Broker struct {
	Address string
	// Security is the directory of a secured broker.
	Security string

	t         testing.TB
	directory string
	process   *exec.Cmd
	// asAdmin holds the flags that commands need.
	asAdmin []string
}

// Start starts a broker.
func Start(t testing.TB) *Broker {
	b := newBroker(t)
	b.Restart()
	return b
}

// StartSecured starts a broker with TLS and a principal for each grant. TokenFile finds their tokens.
func StartSecured(t testing.TB, grants ...string) *Broker {
	b := newBroker(t)
	b.Security = filepath.Join(b.directory, "security")
	b.saveToken("admin", "init", b.Security, "--host", "127.0.0.1")
	for _, grant := range grants {
		b.saveToken(grant, "add", b.Security, principal(grant), "--grant", grant)
	}
	b.asAdmin = []string{"--tls-ca", filepath.Join(b.Security, "ca.pem"), "--token-file", b.TokenFile("admin")}
	b.Restart()
	return b
}

func newBroker(t testing.TB) *Broker {
	b := &Broker{t: t, Address: ReserveAddress(t), directory: t.TempDir()}
	t.Cleanup(b.Kill)
	return b
}

// Program returns the path of the broker's program.
func Program() string {
	path, err := exec.LookPath(cmp.Or(os.Getenv("HQUEUE_BIN"), "hqueue"))
	if err != nil {
		panic(err.Error() + ". Install the broker on the PATH as described in docs/install.md, or set HQUEUE_BIN to its path.")
	}
	return path
}

func principal(grant string) string {
	return strings.ReplaceAll(grant, ":", "-")
}

// TokenFile returns the file that holds the token for a grant.
func (b *Broker) TokenFile(grant string) string {
	return filepath.Join(b.directory, principal(grant)+".token")
}

// Rotate replaces the token for a grant, and makes the broker refuse the old one soon.
func (b *Broker) Rotate(grant string, reload os.Signal) {
	b.saveToken(grant, "rotate", b.Security, principal(grant))
	if err := b.process.Process.Signal(reload); err != nil {
		b.t.Fatal(err)
	}
}

func (b *Broker) saveToken(grant string, arguments ...string) {
	token := Must(exec.Command(Program(), append([]string{"auth"}, arguments...)...).Output())
	if err := os.WriteFile(b.TokenFile(grant), token, 0o600); err != nil {
		b.t.Fatal(err)
	}
}

// Restart starts the broker after Kill, with the same address and data.
func (b *Broker) Restart() {
	b.t.Helper()
	arguments := []string{"standalone", "--data", filepath.Join(b.directory, "data"), "--listen", b.Address, "--http", "127.0.0.1:0"}
	if b.Security != "" {
		arguments = append(arguments, "--security", b.Security)
	}
	var log Output
	b.process = exec.Command(Program(), arguments...)
	b.process.SysProcAttr = processAttributes
	b.process.Stdout = &log
	b.process.Stderr = &log
	if err := b.process.Start(); err != nil {
		b.t.Fatal(err)
	}
	defer func() {
		if b.t.Failed() {
			b.t.Log(log.String())
		}
	}()
	Until(b.t, "the broker", func() bool { return log.Count("serving on "+b.Address) > 0 })
}

// Kill ends the broker as a crash would.
func (b *Broker) Kill() {
	if b.process != nil && b.process.Process != nil {
		_ = b.process.Process.Kill()
		_ = b.process.Wait()
	}
}

// Run runs a command against the broker, and returns its output.
func (b *Broker) Run(arguments ...string) string {
	b.t.Helper()
	command := exec.Command(Program(), slices.Concat(arguments, b.asAdmin)...)
	command.Env = append(os.Environ(), "HQUEUE_CONNECT=hqueue://"+b.Address)
	output, err := command.CombinedOutput()
	if err != nil {
		b.t.Fatalf("hqueue %v: %v: %s", arguments, err, output)
	}
	return string(output)
}

// Client returns a client that ends with the test. By default it leads to this broker, and its log is discarded.
func (b *Broker) Client(config hqueue.Config) *hqueue.Client {
	config.URL = cmp.Or(config.URL, b.Address)
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	if b.Security != "" {
		config.CAFile = filepath.Join(b.Security, "ca.pem")
	}
	client := Must(hqueue.NewClient(config))
	b.t.Cleanup(func() { _ = client.Close() })
	return client
}

// Queue creates the queue q with one partition.
func (b *Broker) Queue() *hqueue.Queue {
	return Must(b.Client(hqueue.Config{}).EnsureQueue(b.t.Context(), "q", hqueue.QueueOptions{Partitions: 1}))
}

// Values returns the values that a scan finds.
func Values(t testing.TB, queue *hqueue.Queue, options hqueue.ScanOptions) (values []string) {
	for message, err := range queue.Scan(t.Context(), options) {
		values = append(values, string(Must(message, err).Value))
	}
	return values
}
