package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
)

// auditPolicy logs each request without bodies when it is answered, and each watch when it begins.
const auditPolicy = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules: [{level: Metadata}]
`

// userPrefix is the prefix of the user names under which the measured systems call the API server.
const userPrefix = "bench:"

// request is a kind of request to the API server.
type request struct {
	// Class says whether a pod waits for the response: waited, ahead or background.
	Class    string
	Verb     string
	Resource string
}

// These constants are the classes of requests.
const (
	// waited marks a request that an ADD or DEL waits for.
	waited = "waited"
	// ahead marks a request that is made for one pod before its ADD.
	ahead = "ahead"
	// background marks a request that nothing waits for.
	background = "background"
)

// tally counts requests.
type tally map[request]int

// since returns the requests that were counted after the earlier tally.
func (t tally) since(before tally) tally {
	more := tally{}
	for r, n := range t {
		if n -= before[r]; n != 0 {
			more[r] = n
		}
	}
	return more
}

// of counts the requests of a class, or all requests if class is empty.
func (t tally) of(class string) int {
	n := 0
	for r, made := range t {
		if class == "" || r.Class == class {
			n += made
		}
	}
	return n
}

// changes counts the write requests of a class.
func (t tally) changes(class string) int {
	n := 0
	for r, made := range t {
		switch r.Verb {
		case "get", "list", "watch":
		default:
			if r.Class == class {
				n += made
			}
		}
	}
	return n
}

// ofBlocks counts the reads and the writes of IPBlocks, in all classes.
func (t tally) ofBlocks() (reads, writes int) {
	blocks := maps.Clone(t)
	maps.DeleteFunc(blocks, func(r request, _ int) bool { return r.Resource != "ipblocks" })
	for _, class := range []string{waited, ahead, background} {
		writes += blocks.changes(class)
		reads += blocks.of(class) - blocks.changes(class)
	}
	return reads, writes
}

// auditLog counts the requests of each user in kube-apiserver's audit log.
type auditLog struct {
	path   string
	offset int64
	// users maps each user to its requests, which have no class.
	users map[string]tally
}

// auditEvent has the fields of an audit.k8s.io/v1 Event that this package reads.
type auditEvent struct {
	Stage            string `json:"stage"`
	Verb             string `json:"verb"`
	ImpersonatedUser struct {
		Username string `json:"username"`
	} `json:"impersonatedUser"`
	ObjectRef *struct {
		Resource    string `json:"resource"`
		Subresource string `json:"subresource"`
	} `json:"objectRef"`
}

// read counts the lines that were written after the last read.
func (a *auditLog) read() error {
	file, err := os.Open(a.path)
	if err != nil {
		return fmt.Errorf("the API server's audit log: %w", err)
	}
	defer file.Close()
	if _, err := file.Seek(a.offset, io.SeekStart); err != nil {
		return err
	}
	for lines := bufio.NewReader(file); ; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return nil // The next call reads the incomplete line.
		}
		if err != nil {
			return err
		}
		a.offset += int64(len(line))
		var e auditEvent
		if err := json.Unmarshal(line, &e); err != nil {
			return fmt.Errorf("line of the audit log: %w", err)
		}
		a.count(&e)
	}
}

func (a *auditLog) count(e *auditEvent) {
	user, ok := strings.CutPrefix(e.ImpersonatedUser.Username, userPrefix)
	if !ok || (e.Verb == "watch") != (e.Stage == "ResponseStarted") {
		return
	}
	resource := "other"
	if e.ObjectRef != nil {
		resource = e.ObjectRef.Resource
		if e.ObjectRef.Subresource != "" {
			resource += "/" + e.ObjectRef.Subresource
		}
	}
	if a.users[user] == nil {
		a.users[user] = tally{}
	}
	a.users[user][request{Verb: e.Verb, Resource: resource}]++
}

// total returns how many requests all systems' users have made.
func (a *auditLog) total() int {
	n := 0
	for _, t := range a.users {
		n += t.of("")
	}
	return n
}
