package hqueue_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
)

var codeBlock = regexp.MustCompile("(?s)(?:<!-- file: (\\S+) -->\n)?```(\\w+)\n(.*?)```")

// A reader follows docs/go.md in a directory outside the checkout.
type reader struct {
	t           *testing.T
	directory   string
	environment []string
}

func (r *reader) run(directory, script string) string {
	r.t.Helper()
	var output, log testbed.Output
	command := exec.Command("bash", "-euc", script)
	command.Dir = directory
	command.Env = r.environment
	command.Stdout = &output
	command.Stderr = &log
	if err := command.Run(); err != nil {
		r.t.Fatalf("%s: %v\n%s%s", script, err, &output, &log)
	}
	return output.String()
}

// newReader publishes the SDK in a local git repository, for which the page's host name stands. Nothing can reach the network.
func newReader(t *testing.T, broker *testbed.Broker) *reader {
	host := t.TempDir()
	r := &reader{t: t, directory: t.TempDir(), environment: append(os.Environ(),
		"HQUEUE_CONNECT="+broker.Address,
		"GIT_CONFIG_GLOBAL="+os.DevNull,
		"GIT_CONFIG_COUNT=3",
		"GIT_CONFIG_KEY_0=url.file://"+host+"/.insteadOf",
		"GIT_CONFIG_VALUE_0=https://git.example.com/",
		"GIT_CONFIG_KEY_1=protocol.allow",
		"GIT_CONFIG_VALUE_1=never",
		"GIT_CONFIG_KEY_2=protocol.file.allow",
		"GIT_CONFIG_VALUE_2=always",
		"GOPROXY=off",
		"GOSUMDB=off",
		"GOWORK=off",
		"GOMODCACHE="+t.TempDir(),
		"GOFLAGS=-race -modcacherw",
	)}
	if err := os.CopyFS(filepath.Join(host, "hqueue.git/sdk/go"), os.DirFS(".")); err != nil {
		t.Fatal(err)
	}
	r.run(host, "cd hqueue.git; git init -qb main; git add .; git -c user.name=test -c user.email=test@example.com commit -qm SDK")
	return r
}

func TestTheManual(t *testing.T) {
	t.Parallel()
	page := string(testbed.Must(os.ReadFile("../../docs/go.md")))
	broker := testbed.Start(t)
	r := newReader(t, broker)
	printed := ""
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		switch file, language, text := block[1], block[2], block[3]; {
		case file != "":
			path := filepath.Join(r.directory, file)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil || os.WriteFile(path, []byte(text), 0o600) != nil {
				t.Fatal("cannot save", file)
			}
		case language == "sh":
			printed = r.run(r.directory, text)
		case language != "output" || printed != text:
			t.Fatalf("the block\n%s\nfollows the output\n%s", text, printed)
		}
	}
	if unformatted := r.run(r.directory, "gofmt -l . && go build -o programs/ ./worker hqueue.invalid/sdk/go/examples/service"); unformatted != "" {
		t.Error("not formatted:", unformatted)
	}
	checkWorker(t, broker, r)
	checkService(t, broker, r)
}

// A webProgram is a running example that serves HTTP.
type webProgram struct {
	*exec.Cmd
	address string
	output  testbed.Output
}

func (r *reader) start(name string) *webProgram {
	address := testbed.ReserveAddress(r.t)
	program := &webProgram{Cmd: exec.CommandContext(r.t.Context(), filepath.Join(r.directory, "programs", name)), address: address}
	program.Env = append(r.environment, "ADDRESS="+program.address)
	program.Stdout = &program.output
	program.Stderr = &program.output
	if err := program.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { r.t.Log(&program.output) })
	return program
}

// status returns 0 if the request gets no response.
func (p *webProgram) status(method, path string) int {
	// The server's shutdown would wait for a spare connection that has carried no request.
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := web.Do(testbed.Must(http.NewRequest(method, "http://"+p.address+path, nil)))
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	return response.StatusCode
}

// checkWorker gives the page's worker a job after a crash of the broker, and stops it with SIGTERM.
func checkWorker(t *testing.T, broker *testbed.Broker, r *reader) {
	worker := r.start("worker")
	testbed.Until(t, "the worker", func() bool { return worker.status("GET", "/health") == http.StatusOK })
	broker.Kill()
	testbed.Until(t, "a failing health check", func() bool { return worker.status("GET", "/health") == http.StatusServiceUnavailable })
	broker.Restart()
	broker.Run("put", "jobs", "--task", "send-mail", `{"to": "carol@example.com"}`)
	testbed.Until(t, "the mail", func() bool { return worker.output.Count("mail to carol@example.com on attempt 1") > 0 })
	if err := worker.Process.Signal(syscall.SIGTERM); err != nil || worker.Wait() != nil {
		t.Error("the worker has not ended cleanly")
	}
}

// checkService takes examples/service through a crash of the broker, and sends it SIGTERM while it is billing.
func checkService(t *testing.T, broker *testbed.Broker, r *reader) {
	service := r.start("service")
	output := &service.output
	status := service.status
	var ids []string
	var customers sync.WaitGroup
	order := func(count int) {
		for range count {
			id := fmt.Sprintf("order-%03d", len(ids))
			ids = append(ids, id)
			customers.Go(func() {
				if code := status("POST", "/orders/"+id); code != http.StatusOK {
					t.Error(id, code)
				}
			})
		}
	}

	testbed.Until(t, "the service", func() bool { return status("GET", "/health") == http.StatusOK })
	order(20)
	testbed.Until(t, "a running job", func() bool { return output.Count("billing order-") > 0 })
	broker.Kill()
	order(20)
	testbed.Until(t, "a failing health check", func() bool { return status("GET", "/health") == http.StatusServiceUnavailable })
	broker.Restart()
	customers.Wait()
	testbed.Until(t, "all bills", func() bool {
		return !slices.ContainsFunc(ids, func(id string) bool { return output.Count("billed "+id) == 0 })
	})

	order(1)
	customers.Wait()
	testbed.Until(t, "the last job", func() bool { return output.Count("billing "+ids[len(ids)-1]) > 0 })
	if err := service.Process.Signal(syscall.SIGTERM); err != nil || service.Wait() != nil {
		t.Error("the service has not ended cleanly")
	}
	if output.Count("billed order-") != output.Count("billing order-") {
		t.Error("a job was cut off")
	}
	queue := broker.Client(hqueue.Config{}).Queue("billing")
	if stored := slices.Sorted(slices.Values(testbed.Values(t, queue, hqueue.ScanOptions{}))); !slices.Equal(stored, ids) {
		t.Error("stored", strings.Join(stored, " "))
	}
	last := testbed.Must(explainKey(t, queue, ids[len(ids)-1]))
	if state := last.Subscribers["biller"].State; state != "delivered" {
		t.Error("the drained job is", state)
	}
}

func explainKey(t *testing.T, queue *hqueue.Queue, key string) (hqueue.Explanation, error) {
	for message, err := range queue.Scan(t.Context(), hqueue.ScanOptions{}) {
		if testbed.Must(message, err).Key == key {
			return queue.Explain(t.Context(), hqueue.Receipt{Partition: message.Partition, ID: message.ID})
		}
	}
	return hqueue.Explanation{}, fmt.Errorf("%s is not stored", key)
}
