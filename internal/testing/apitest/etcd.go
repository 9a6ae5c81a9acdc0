package apitest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
)

// registry is the prefix of all keys of an API server.
const registry = "/registry/"

// etcdGateway is the URL of an etcd, which answers its gRPC calls as JSON too.
type etcdGateway string

// stored is an object in etcd.
type stored struct {
	Key, Value []byte
	Revision   int64 `json:"mod_revision,string"`
}

// etcdRequest has the fields of the calls range, put, deleterange and txn.
type etcdRequest struct {
	Key      []byte          `json:"key,omitempty"`
	End      []byte          `json:"range_end,omitempty"`
	Value    []byte          `json:"value,omitempty"`
	KeysOnly bool            `json:"keys_only,omitempty"`
	Success  []etcdOperation `json:"success,omitempty"`
}

// etcdOperation is a part of a transaction.
type etcdOperation struct {
	Put etcdRequest `json:"request_put"`
}

type etcdAnswer struct {
	Header struct {
		Revision int64 `json:",string"`
	}
	Objects []stored `json:"kvs"`
}

// list returns all objects of the API server by their keys.
func (e etcdGateway) list(ctx context.Context, keysOnly bool) (map[string]stored, error) {
	end := []byte(registry)
	end[len(end)-1]++
	answer, err := e.call(ctx, "range", etcdRequest{Key: []byte(registry), End: end, KeysOnly: keysOnly})
	objects := map[string]stored{}
	for _, o := range answer.Objects {
		objects[string(o.Key)] = o
	}
	return objects, err
}

// write stores a value, or deletes the key if the value is nil. It returns the revision of the change.
func (e etcdGateway) write(ctx context.Context, key string, value []byte) (int64, error) {
	method := "put"
	if value == nil {
		method = "deleterange"
	}
	answer, err := e.call(ctx, method, etcdRequest{Key: []byte(key), Value: value})
	return answer.Header.Revision, err
}

// maxOperations is etcd's default limit for one transaction.
const maxOperations = 128

// Store writes objects straight into etcd, which takes a fraction of the time of as many requests. The keys are
// those below /registry, such as pods/default/web-0, and the values are JSON. Nothing checks or completes them.
func (s *Server) Store(ctx context.Context, objects map[string][]byte) error {
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(objects)), maxOperations) {
		var transaction etcdRequest
		for _, key := range keys {
			transaction.Success = append(transaction.Success, etcdOperation{etcdRequest{Key: []byte(registry + key), Value: objects[key]}})
		}
		if _, err := s.gateway.call(ctx, "txn", transaction); err != nil {
			return err
		}
	}
	return nil
}

func (e etcdGateway) call(ctx context.Context, method string, r etcdRequest) (answer etcdAnswer, err error) {
	body, err := json.Marshal(r)
	if err != nil {
		return answer, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, string(e)+"/v3/kv/"+method, bytes.NewReader(body))
	if err != nil {
		return answer, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return answer, err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return answer, err
	}
	if response.StatusCode != http.StatusOK {
		return answer, fmt.Errorf("etcd answers %s of %s with %s: %s", method, r.Key, response.Status, body)
	}
	err = json.Unmarshal(body, &answer)
	return answer, err
}
