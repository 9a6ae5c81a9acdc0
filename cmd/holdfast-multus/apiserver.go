package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/cenkalti/backoff/v4"
	nadclient "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/client/clientset/versioned/typed/k8s.cni.cncf.io/v1"
	"gopkg.in/k8snetworkplumbingwg/multus-cni.v4/pkg/k8sclient"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

const (
	// patience is how long a pod waits for the answer to one request.
	patience = 10 * time.Second
	// silence is how long a request stays without an answer before it is also sent through a new connection. Behind the
	// Service, that may lead to another API server.
	silence = 3 * time.Second
)

// connection has the clients that share one connection to an API server.
type connection struct {
	core     coreclient.CoreV1Interface
	networks nadclient.K8sCniCncfIoV1Interface
}

// connect makes Multus' own client, unless the sandbox has it already.
func (s *sandbox) connect() error {
	if s.recorder != nil {
		return nil
	}
	c, err := k8sclient.GetK8sClient(s.Kubeconfig, nil)
	if err == nil {
		s.api, s.recorder = connection{c.Client.CoreV1(), c.NetClient.K8sCniCncfIoV1()}, c.EventRecorder
	}
	return err
}

func connectAnew(kubeconfig string) (c connection, err error) {
	api, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return c, err
	}
	api.Dial = new(net.Dialer).DialContext // client-go shares a transport among clients without a dialer.
	transport, err := rest.TransportFor(api)
	if err != nil {
		return c, err
	}
	api = &rest.Config{Host: api.Host, Transport: transport}
	if c.core, err = coreclient.NewForConfig(api); err == nil {
		c.networks, err = nadclient.NewForConfig(api)
	}
	return c, err
}

// ask returns the first answer to a request, and keeps the connection that has brought it. Earlier attempts go on
// beside later ones, because their server may only be slow. Multus' contexts are too short, so ask has its own.
func ask[T any](s *sandbox, request func(context.Context, connection) (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
		by    connection
	}
	if err := s.connect(); err != nil {
		return *new(T), err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	answers, waiting := make(chan answer, patience/silence+1), 0
	send := func(c connection) {
		waiting++
		go func() {
			a := answer{by: c}
			repeatWhileAway(ctx, func() error { a.value, a.err = request(ctx, c); return a.err })
			answers <- a
		}()
	}
	send(s.api)
	silences := time.NewTicker(silence)
	defer silences.Stop()
	for {
		select {
		case <-silences.C:
			if c, err := connectAnew(s.Kubeconfig); err == nil && ctx.Err() == nil {
				send(c)
			}
		case a := <-answers:
			if waiting--; a.err == nil || !isAway(a.err) && ctx.Err() == nil {
				s.api = a.by
				return a.value, a.err
			}
			if waiting == 0 {
				// The error is not wrapped, so that Multus does not begin to repeat the request itself.
				return a.value, fmt.Errorf("no answer from the API server within %s: %v", patience, a.err)
			}
		}
	}
}

func repeatWhileAway(ctx context.Context, request func() error) {
	pauses := backoff.NewExponentialBackOff(backoff.WithInitialInterval(100*time.Millisecond), backoff.WithMaxInterval(time.Second))
	_ = backoff.Retry(func() error { // The caller has the last error.
		if err := request(); isAway(err) {
			return err
		}
		return nil
	}, backoff.WithContext(pauses, ctx))
}

// isAway reports whether an error comes from an API server that is down, overloaded or restarting.
func isAway(err error) bool {
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
		return status.ErrStatus.Code >= http.StatusInternalServerError || apierrors.IsTooManyRequests(err)
	}
	return errors.As(err, new(*net.OpError)) || utilnet.IsProbableEOF(err) || utilnet.IsHTTP2ConnectionLost(err) || utilnet.IsTimeout(err)
}
