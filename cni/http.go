package cni

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"strconv"
	"strings"
	"time"
)

// The runtime starts a plugin process for each interface of each pod. Initializing net/http with its TLS,
// HTTP/2 and proxies takes more than a quarter of such a process's time, and a unix socket needs none of
// them. This client speaks HTTP/1.0 (RFC 1945): it uses one connection per request, responses are not
// chunked, and a response without Content-Length ends with the connection.

// maxResponseBytes limits the size of a response, headers included. The addresses and routes of an interface
// take a few hundred bytes.
const maxResponseBytes = 1 << 20

type httpResponse struct {
	status int
	// statusText is the status code with its reason phrase, as in "502 Bad Gateway".
	statusText string
	body       []byte
}

// roundTrip sends one request over a unix socket and returns the answer. If ctx ends
// first, it returns the error of ctx.
func roundTrip(ctx context.Context, socket, method, path string, body []byte) (*httpResponse, error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.SetDeadline(time.Unix(0, 0)) })()
	head := fmt.Sprintf("%s %s HTTP/1.0\r\nHost: holdfast\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n", method, path, len(body))
	var answer *httpResponse
	if _, err = conn.Write(append([]byte(head), body...)); err == nil {
		answer, err = readResponse(conn)
	}
	if err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return answer, err
}

// readResponse reads a status line, headers and a body (RFC 1945, section 6).
func readResponse(from io.Reader) (*httpResponse, error) {
	reader := textproto.NewReader(bufio.NewReader(io.LimitReader(from, maxResponseBytes)))
	line, err := reader.ReadLine()
	if err != nil {
		return nil, err
	}
	version, statusText, _ := strings.Cut(line, " ")
	code, _, _ := strings.Cut(statusText, " ")
	status, err := strconv.Atoi(code)
	if err != nil || !strings.HasPrefix(version, "HTTP/1.") {
		return nil, fmt.Errorf("%.40q is not HTTP", line)
	}
	header, err := reader.ReadMIMEHeader()
	if err != nil {
		return nil, err
	}
	var bodyReader io.Reader = reader.R
	length, err := strconv.ParseInt(header.Get("Content-Length"), 10, 64)
	if err == nil {
		bodyReader = io.LimitReader(bodyReader, length)
	}
	body, err := io.ReadAll(bodyReader)
	if err != nil {
		return nil, err
	}
	if int64(len(body)) < length {
		return nil, io.ErrUnexpectedEOF
	}
	return &httpResponse{status: status, statusText: statusText, body: body}, nil
}
