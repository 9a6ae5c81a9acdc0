package install

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apitypes "k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/network/cniconf"
)

const (
	// otherAccountCheckPeriod is how often the API server is asked whether another Multus' account still exists.
	otherAccountCheckPeriod = 15 * time.Second
	// otherMultusEventPeriod is how often the event about another Multus is repeated.
	otherMultusEventPeriod = 10 * time.Minute
	otherMultusReason      = "OtherMultus"
)

// multusOwnerCheck finds out whether the node's Multus belongs to another installation. A configuration belongs to
// the service account whose token it uses. One whose account is gone starts no pod any more, and may be replaced:
// Spiderpool leaves such a file.
type multusOwnerCheck struct {
	MultusOptions
	// existing is another account that was not known to be gone at the time existedAt.
	existing  apitypes.NamespacedName
	existedAt time.Time
	// reportedAt is the time of the last event.
	reportedAt time.Time
}

// AwaitNoOtherMultus returns nil once the node has no Multus of another installation. The daemon of the thick plugin
// has to wait for that, because it deletes the socket of any other daemon when it starts.
func AwaitNoOtherMultus(ctx context.Context, o MultusOptions) error {
	owner, files, state := multusOwnerCheck{MultusOptions: o}, cniconf.NewMultus(o.ConfDir, "", false), multusState{log: o.Log}
	for {
		err := owner.check(ctx, time.Now(), files)
		if err == nil {
			return nil
		}
		state.report(err)
		if !clock.Sleep(ctx, multusFileSyncPeriod, nil) {
			return ctx.Err()
		}
	}
}

func (c *multusOwnerCheck) ownAccount() apitypes.NamespacedName {
	return apitypes.NamespacedName{Namespace: c.Namespace, Name: c.Account}
}

// check returns an error unless this installation may write the node's Multus. The Node gets an event too.
func (c *multusOwnerCheck) check(ctx context.Context, now time.Time, files *cniconf.Multus) error {
	rivals, err := files.Rivals()
	if err != nil {
		return err
	}
	for _, file := range rivals {
		account, whose := accountOfKubeconfig(file.Kubeconfig), "another Multus"
		switch {
		case account == c.ownAccount(), account.Name == "" && file.NamesItsDirectory:
			continue
		case account.Name == "":
		case c.isGone(ctx, now, account):
			continue
		default:
			whose = "the Multus of service account " + account.String()
		}
		problem := fmt.Errorf("%s belongs to %s, so Holdfast leaves it alone and installs no Multus on this node. "+
			"Set multus.multusCNI.install=false to use that Multus. If it was uninstalled, delete the file", filepath.Join(c.ConfDir, file.Name), whose)
		return errors.Join(problem, c.report(ctx, now, problem))
	}
	return nil
}

// isGone reports whether the API server says that a service account does not exist.
func (c *multusOwnerCheck) isGone(ctx context.Context, now time.Time, account apitypes.NamespacedName) bool {
	if account == c.existing && now.Sub(c.existedAt) < otherAccountCheckPeriod {
		return false
	}
	client, err := newRESTClient(c.API)
	if err == nil {
		err = client.Get().Namespace(account.Namespace).Resource("serviceaccounts").Name(account.Name).Do(ctx).Error()
	}
	if apierrors.IsNotFound(err) {
		return true
	}
	c.existing, c.existedAt = account, now
	return false
}

// report writes an event of the Node, unless it has tried that recently.
func (c *multusOwnerCheck) report(ctx context.Context, now time.Time, problem error) error {
	if now.Sub(c.reportedAt) < otherMultusEventPeriod {
		return nil
	}
	c.reportedAt = now
	client, err := newRESTClient(c.API)
	if err != nil {
		return err
	}
	event := &corev1.Event{
		GenerateName: "holdfast-multus.",
		// kubectl describe finds the events of a Node by its name in the place of the UID.
		InvolvedObject: corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: c.Node, UID: apitypes.UID(c.Node)},
		Type:           corev1.EventTypeWarning, Reason: otherMultusReason, Message: problem.Error(),
		Source:         corev1.EventSource{Component: "holdfast", Host: c.Node},
		FirstTimestamp: metav1.NewTime(now), LastTimestamp: metav1.NewTime(now), Count: 1,
	}
	if err := client.Post().Namespace(metav1.NamespaceDefault).Resource("events").Body(event).Do(ctx).Error(); err != nil {
		return fmt.Errorf("write an event: %w", err)
	}
	return nil
}

// accountOfKubeconfig returns the service account whose token a kubeconfig has, or one without a name.
func accountOfKubeconfig(path string) apitypes.NamespacedName {
	config, err := clientcmd.LoadFromFile(path)
	if err != nil || config.Contexts[config.CurrentContext] == nil {
		return apitypes.NamespacedName{}
	}
	user := config.AuthInfos[config.Contexts[config.CurrentContext].AuthInfo]
	if user == nil {
		return apitypes.NamespacedName{}
	}
	_, rest, _ := strings.Cut(user.Token, ".")
	payload, _, _ := strings.Cut(rest, ".")
	var claims struct{ Sub string }
	if text, err := base64.RawURLEncoding.DecodeString(payload); err != nil || json.Unmarshal(text, &claims) != nil {
		return apitypes.NamespacedName{}
	}
	qualified, isAccount := strings.CutPrefix(claims.Sub, "system:serviceaccount:")
	if !isAccount {
		return apitypes.NamespacedName{}
	}
	namespace, name, _ := strings.Cut(qualified, ":")
	return apitypes.NamespacedName{Namespace: namespace, Name: name}
}
