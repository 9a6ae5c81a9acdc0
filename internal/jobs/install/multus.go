package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/cniconf"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

const (
	// checkPeriod is how often the files are compared.
	checkPeriod = time.Second
	// lookPeriod is how often the keeper looks whether the configuration is still there. The kubelet
	// asks the runtime every five seconds, and a node without a configuration is not ready.
	lookPeriod = 100 * time.Millisecond
	// tokenLife is how long a token of the plugin is valid. It is renewed after tokenRenewal,
	// because it ends with the Node, which may be deleted and created again.
	tokenLife    = 24 * time.Hour
	tokenRenewal = 10 * time.Minute
	// movedPeriod is the time between two looks while Cilium moves the configuration away each time.
	movedPeriod = time.Minute
	// multusConf and multusList are the names of the configuration with Multus alone, and as a list.
	multusConf, multusList = "00-multus.conf", "00-multus.conflist"
	// exitTimeout bounds the request at the end, before the kubelet kills the container.
	exitTimeout = 3 * time.Second
)

// MultusOptions say where Multus' configuration comes from and where it goes.
type MultusOptions struct {
	// API is how this pod talks to the API server.
	API *rest.Config
	// From is the directory in which the entry point of Multus' image writes the
	// configuration, and from which it removes it when it ends.
	From string
	// ConfDir is the directory of the node's configurations.
	ConfDir string
	// Kubeconfig is the file that the configuration names as the plugin's kubeconfig.
	Kubeconfig string
	// BinDir is the directory of the node's plugins if the default network is Holdfast's own list.
	// The list then gets the plugins portmap and bandwidth if the directory has them.
	BinDir string
	// Namespace has the DaemonSet of this pod, and Account, the service account of the plugin.
	Namespace, DaemonSet, Account string
	// Keep leaves the configuration on the node when Multus is uninstalled.
	Keep bool
	// Node is the name of this pod's node.
	Node string
	Log  *slog.Logger
}

// multusNames are the names that the entry point gives to the configuration, depending on its
// CNI version. The runtime would use the first of them.
func multusNames() []string { return []string{multusConf, multusList} }

// KeepMultus keeps Multus' configuration on the node until ctx ends, and beyond if another pod
// of the DaemonSet follows: without the configuration, the runtime would use the next one, and
// pods would start in the wrong network. KeepMultus removes it if Multus was uninstalled.
//
// The plugin's token is bound to the Node and not to a pod, so that pods start while this one is
// replaced. The API server allows writes by it only for pods on that Node.
func KeepMultus(ctx context.Context, o MultusOptions) {
	k := keeper{MultusOptions: o}
	failing := ""
	for {
		err := k.update(ctx, time.Now())
		switch {
		case ctx.Err() != nil:
		case err != nil && err.Error() != failing:
			o.Log.Warn("Multus' configuration is not up to date, retrying", "err", err)
			failing = err.Error()
		case err == nil && failing != "":
			o.Log.Info("Multus' configuration is up to date")
			failing = ""
		}
		if k.wait(ctx) {
			continue
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), exitTimeout)
		defer cancel()
		if err := k.end(ctx); err != nil {
			o.Log.Warn("Multus' configuration stays", "err", err)
		}
		return
	}
}

// keeper keeps Multus' configuration.
type keeper struct {
	MultusOptions
	// token is the plugin's, and renewal the time to replace it.
	token   string
	renewal time.Time
	// account is a token of the same account that does not depend on the Node.
	account string
	// written is the path of the configuration on the node, empty before there is one.
	written string
}

// wait waits until the files are due to be compared: after checkPeriod, or as soon as the
// configuration is gone. Pods of the first release remove it when they end. A program that moves it
// away each time wins, however often it is written. It returns false if ctx has ended.
func (k *keeper) wait(ctx context.Context) bool {
	for range checkPeriod / lookPeriod {
		if !clock.Sleep(ctx, lookPeriod, nil) {
			return false
		}
		if _, err := os.Stat(k.written); k.written != "" && errors.Is(err, os.ErrNotExist) {
			return !cniconf.MovedAway(k.written) || clock.Sleep(ctx, movedPeriod, nil)
		}
	}
	return true
}

// update brings the files on the node up to date, the kubeconfig before the configuration.
func (k *keeper) update(ctx context.Context, now time.Time) error {
	if !now.Before(k.renewal) {
		if err := k.renew(ctx, now); err != nil && k.token == "" {
			return err
		}
	}
	if err := k.writeKubeconfig(); err != nil {
		return err
	}
	name, conf, err := newest(k.From)
	if err != nil || name == "" {
		return err // the entry point has not written one yet, or is being replaced
	}
	if k.BinDir != "" {
		if conf, err = completeMultus(conf, has(k.BinDir)); err != nil {
			return err
		}
	}
	return k.writeConf(name, conf)
}

// writeConf writes the configuration. A service mesh has its plugin behind Multus, which makes a list of it.
func (k *keeper) writeConf(name string, conf []byte) error {
	found, err := k.found()
	if err != nil {
		return err
	}
	ours := func(plugin string) bool { return strings.HasPrefix(plugin, "multus") }
	if cniconf.HasOthers(found, ours) {
		if conf, err = chained(conf); err != nil {
			return err
		}
	}
	conf, list, err := cniconf.Merge(conf, found, ours)
	if err != nil {
		return err
	}
	if list {
		name = multusList
	}
	k.written = filepath.Join(k.ConfDir, name)
	if err := cniconf.Write(k.written, conf, 0o600); err != nil {
		return err
	}
	return k.removeAllBut(name)
}

// chainVersion is the CNI version of what Multus passes to a plugin behind it: that of the pod's network, which is this
// one for rendered networks and for most network plugins.
const chainVersion = "0.3.1"

// chained makes a list of Multus' configuration for plugins behind it.
func chained(conf []byte) ([]byte, error) {
	top, err := cniconf.Decode(conf)
	if err != nil {
		return nil, err
	}
	plugins := objects(top["plugins"])
	if len(plugins) == 0 {
		plugin := maps.Clone(top)
		delete(plugin, "name")
		delete(plugin, "cniVersion")
		plugins = []map[string]any{plugin}
	}
	for _, delegate := range objects(plugins[0]["delegates"]) {
		delegate["cniVersion"] = chainVersion
	}
	return json.Marshal(map[string]any{"cniVersion": chainVersion, "name": top["name"], "plugins": plugins})
}

// found returns the configuration on the node, or nothing if there is none.
func (k *keeper) found() (conf []byte, err error) {
	for _, name := range []string{multusList, multusConf} {
		if conf, err = os.ReadFile(filepath.Join(k.ConfDir, name)); !errors.Is(err, os.ErrNotExist) {
			return conf, err
		}
	}
	return nil, nil
}

// newest returns the configuration that the entry point wrote last, and no name if there is none.
func newest(dir string) (name string, conf []byte, err error) {
	var written time.Time
	for _, n := range multusNames() {
		info, err := os.Stat(filepath.Join(dir, n))
		if errors.Is(err, os.ErrNotExist) || err == nil && info.ModTime().Before(written) {
			continue
		}
		if err != nil {
			return "", nil, err
		}
		name, written = n, info.ModTime()
	}
	if name == "" {
		return "", nil, nil
	}
	conf, err = os.ReadFile(filepath.Join(dir, name))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil, nil
	}
	return name, conf, err
}

func (k *keeper) removeAllBut(name string) error {
	for _, n := range multusNames() {
		if n == name {
			continue
		}
		if err := remove(filepath.Join(k.ConfDir, n)); err != nil {
			return err
		}
	}
	return nil
}

// renew gets new tokens.
func (k *keeper) renew(ctx context.Context, now time.Time) error {
	token, err := k.request(ctx, &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Node", Name: k.Node})
	if err != nil {
		return err
	}
	account, err := k.request(ctx, nil)
	if err != nil {
		return err
	}
	k.token, k.account, k.renewal = token, account, now.Add(tokenRenewal)
	return nil
}

// request requests a token of the plugin's account that is valid as long as an object exists, or
// with nil, as long as the account does.
func (k *keeper) request(ctx context.Context, boundTo *authenticationv1.BoundObjectReference) (string, error) {
	client, err := clientOf(k.API)
	if err != nil {
		return "", err
	}
	seconds := int64(tokenLife.Seconds())
	body, err := json.Marshal(authenticationv1.TokenRequest{
		Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: &seconds, BoundObjectRef: boundTo},
	})
	if err != nil {
		return "", err
	}
	answer, err := client.Post().AbsPath("/api/v1/namespaces", k.Namespace, "serviceaccounts", k.Account, "token").
		SetHeader("Content-Type", "application/json").Body(body).DoRaw(ctx)
	if err != nil {
		return "", fmt.Errorf("request a token for service account %s/%s: %w", k.Namespace, k.Account, err)
	}
	var token authenticationv1.TokenRequest
	if err := json.Unmarshal(answer, &token); err != nil {
		return "", fmt.Errorf("decode the token of service account %s/%s: %w", k.Namespace, k.Account, err)
	}
	return token.Status.Token, nil
}

// clientOf returns a client for absolute paths.
func clientOf(api *rest.Config) (rest.Interface, error) {
	httpClient, err := rest.HTTPClientFor(api)
	if err != nil {
		return nil, err
	}
	clients, err := kube.New(api, httpClient)
	if err != nil {
		return nil, err
	}
	return clients.REST(), nil
}

// writeKubeconfig writes the plugin's kubeconfig if the token or the authority has changed.
func (k *keeper) writeKubeconfig() error {
	api, err := k.as(k.token)
	if err != nil {
		return err
	}
	text, err := clientcmd.Write(clientcmdapi.Config{
		Clusters:       map[string]*clientcmdapi.Cluster{"local": {Server: api.Host, CertificateAuthorityData: api.CAData, InsecureSkipTLSVerify: api.Insecure}},
		AuthInfos:      map[string]*clientcmdapi.AuthInfo{"multus": {Token: api.BearerToken}},
		Contexts:       map[string]*clientcmdapi.Context{"multus": {Cluster: "local", AuthInfo: "multus"}},
		CurrentContext: "multus",
	})
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(k.Kubeconfig), 0o755); err != nil {
		return err
	}
	return cniconf.Write(k.Kubeconfig, text, 0o600)
}

// as returns how a program with a token talks to the API server.
func (k *keeper) as(token string) (*rest.Config, error) {
	api := rest.AnonymousClientConfig(k.API)
	api.BearerToken = token
	if api.CAFile == "" {
		return api, nil
	}
	authority, err := os.ReadFile(api.CAFile)
	api.CAFile, api.CAData = "", authority
	return api, err
}

// end removes the configuration if Multus was uninstalled.
func (k *keeper) end(ctx context.Context) error {
	if k.token == "" || k.Keep { // without a token, this pod has written none
		return nil
	}
	api, err := k.as(k.account)
	if err != nil {
		return err
	}
	client, err := clientOf(api)
	if err != nil {
		return err
	}
	answer, err := client.Get().AbsPath("/apis/apps/v1/namespaces", k.Namespace, "daemonsets", k.DaemonSet).DoRaw(ctx)
	if gone, err := isGone(answer, err); err != nil || !gone {
		return err
	}
	return k.removeAllBut("")
}

// isGone reports whether the answer to the plugin's request for the DaemonSet means that Multus
// was uninstalled. The service account and its permissions are deleted with the DaemonSet, and
// the token does not depend on this pod. Any other error says nothing.
func isGone(answer []byte, err error) (bool, error) {
	if apierrors.IsNotFound(err) || apierrors.IsUnauthorized(err) || apierrors.IsForbidden(err) {
		return true, nil
	}
	var set metav1.PartialObjectMetadata
	if err == nil {
		err = json.Unmarshal(answer, &set)
	}
	return set.DeletionTimestamp != nil, err
}
