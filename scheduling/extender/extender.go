// Package extender asks the programs that a KubeSchedulerConfiguration names as
// extenders: over HTTP, in the messages of k8s.io/kube-scheduler/extender/v1. What
// one answers holds for the one pod that it was asked about.
package extender

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/rest"
	configv1 "k8s.io/kube-scheduler/config/v1"
	extenderv1 "k8s.io/kube-scheduler/extender/v1"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// Name is what refusals of extenders are told apart by, as of one more filter.
const Name = "Extender"

const defaultTimeout = 5 * time.Second

// Extender is one of them. It is safe for use by several goroutines.
type Extender struct {
	configv1.Extender
	client  *http.Client
	managed sets.Set[string]
}

// All reads a configuration's list, and orders it as they are asked: those that
// may be ignored come last.
func All(list []configv1.Extender) ([]*Extender, error) {
	var must, may []*Extender
	binder, managed := -1, sets.New[string]()
	for i, c := range list {
		x, err := newExtender(c)
		if err != nil {
			return nil, fmt.Errorf("extenders[%d]: %w", i, err)
		}
		if c.BindVerb != "" {
			if binder >= 0 {
				return nil, fmt.Errorf("extenders[%d]: bindVerb: only one extender can bind, extenders[%d] does", i, binder)
			}
			binder = i
		}
		for name := range x.managed {
			if managed.Has(name) {
				return nil, fmt.Errorf("extenders[%d]: managedResources: %s is already managed by another extender", i, name)
			}
		}
		managed = managed.Union(x.managed)
		if c.Ignorable {
			may = append(may, x)
		} else {
			must = append(must, x)
		}
	}
	return append(must, may...), nil
}

func newExtender(c configv1.Extender) (*Extender, error) {
	if c.URLPrefix == "" {
		return nil, errors.New("urlPrefix is required")
	}
	if c.PrioritizeVerb != "" && c.Weight <= 0 {
		return nil, fmt.Errorf("weight is %d, must be above 0 where there is a prioritizeVerb", c.Weight)
	}
	x := &Extender{Extender: c, managed: sets.New[string]()}
	for _, r := range c.ManagedResources {
		if msgs := validation.IsQualifiedName(r.Name); len(msgs) > 0 || !strings.Contains(r.Name, "/") || strings.Contains(r.Name, corev1.ResourceDefaultNamespacePrefix) {
			return nil, fmt.Errorf("managedResources: %q is not the name of an extended resource", r.Name)
		}
		x.managed.Insert(r.Name)
	}
	t, err := transport(&c)
	if err != nil {
		return nil, fmt.Errorf("tlsConfig: %w", err)
	}
	x.client = &http.Client{Transport: t, Timeout: cmp.Or(c.HTTPTimeout.Duration, defaultTimeout)}
	return x, nil
}

func transport(c *configv1.Extender) (http.RoundTripper, error) {
	var conf rest.Config
	if t := c.TLSConfig; t != nil {
		conf.TLSClientConfig = rest.TLSClientConfig{Insecure: t.Insecure, ServerName: t.ServerName, CertFile: t.CertFile, KeyFile: t.KeyFile, CAFile: t.CAFile,
			CertData: t.CertData, KeyData: t.KeyData, CAData: t.CAData}
	}
	if c.EnableHTTPS && conf.CAFile == "" && len(conf.CAData) == 0 {
		conf.Insecure = true // as kube-scheduler takes it: nothing to verify the server by
	}
	t, err := rest.TLSConfigFor(&conf)
	if err != nil {
		return nil, err
	}
	return utilnet.SetTransportDefaults(&http.Transport{TLSClientConfig: t}), nil
}

// Concerns says whether the extender is asked about the pod: it manages a resource
// that a container of it names, or all pods are its matter.
func (x *Extender) Concerns(p *corev1.Pod) bool {
	if len(x.managed) == 0 {
		return true
	}
	for _, l := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range l {
			for _, r := range []corev1.ResourceList{l[i].Resources.Requests, l[i].Resources.Limits} {
				for name := range r {
					if x.managed.Has(string(name)) {
						return true
					}
				}
			}
		}
	}
	return false
}

// Unchecked are the resources of which the extender alone counts what is left.
func (x *Extender) Unchecked() []string {
	var out []string
	for _, r := range x.ManagedResources {
		if r.IgnoredByScheduler {
			out = append(out, r.Name)
		}
	}
	return out
}

func (x *Extender) ask(ctx context.Context, verb string, question, answer any) error {
	body, err := json.Marshal(question)
	if err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	url := strings.TrimRight(x.URLPrefix, "/") + "/" + verb
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("extender %s: %w", url, err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := x.client.Do(req)
	if err != nil {
		return fmt.Errorf("extender: %w", err) // it names the URL
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("extender %s returned %s", url, resp.Status)
	}
	// An answer can repeat all nodes of the question.
	limits := inputlimit.Limits{Bytes: 16<<20 + 2*len(body), Depth: 200, Values: 500_000 + len(body)/2, NextStep: "check the extender"}
	text, err := limits.ReadAll(resp.Body)
	if err != nil {
		return fmt.Errorf("read the response of extender %s: %w", url, err)
	}
	if err := limits.DecodeJSON(text, answer); err != nil {
		return fmt.Errorf("decode the response of extender %s: %w", url, err)
	}
	return nil
}

// args are the pod and the nodes, in the form that the extender takes.
func (x *Extender) args(p *corev1.Pod, nodes []*corev1.Node) *extenderv1.ExtenderArgs {
	a := &extenderv1.ExtenderArgs{Pod: p}
	if x.NodeCacheCapable {
		names := make([]string, len(nodes))
		for i, n := range nodes {
			names[i] = n.Name
		}
		a.NodeNames = &names
		return a
	}
	a.Nodes = &corev1.NodeList{Items: make([]corev1.Node, len(nodes))}
	for i, n := range nodes {
		a.Nodes.Items[i] = *n
	}
	return a
}

// Filter returns the nodes that the extender leaves, and why not the others.
func (x *Extender) Filter(ctx context.Context, p *corev1.Pod, nodes []*corev1.Node) (left []*corev1.Node, refused map[string]*plugin.Reason, err error) {
	if x.FilterVerb == "" {
		return nodes, nil, nil
	}
	var r extenderv1.ExtenderFilterResult
	if err := x.ask(ctx, x.FilterVerb, x.args(p, nodes), &r); err != nil {
		return nil, nil, err
	}
	if r.Error != "" {
		return nil, nil, fmt.Errorf("extender %s: %s", x.URLPrefix, r.Error)
	}
	stay := sets.New[string]()
	if x.NodeCacheCapable && r.NodeNames != nil {
		stay.Insert(*r.NodeNames...)
	} else if r.Nodes != nil {
		for i := range r.Nodes.Items {
			stay.Insert(r.Nodes.Items[i].Name)
		}
	}
	refused = map[string]*plugin.Reason{}
	for _, n := range nodes {
		if stay.Has(n.Name) {
			left = append(left, n)
			continue
		}
		text, final := r.FailedAndUnresolvableNodes[n.Name]
		if !final {
			text = r.FailedNodes[n.Name]
		}
		refused[n.Name] = &plugin.Reason{Plugin: Name, Texts: []string{cmp.Or(text, "node(s) refused by extender "+x.URLPrefix)}, Final: final}
	}
	if len(stay) != len(left) {
		return nil, nil, fmt.Errorf("extender %s returned nodes that were not in the request", x.URLPrefix)
	}
	return left, refused, nil
}

// Prioritize gives what the extender's word adds to the score of each node, by
// name.
func (x *Extender) Prioritize(ctx context.Context, p *corev1.Pod, nodes []*corev1.Node) (map[string]int64, error) {
	if x.PrioritizeVerb == "" {
		return nil, nil
	}
	var r extenderv1.HostPriorityList
	if err := x.ask(ctx, x.PrioritizeVerb, x.args(p, nodes), &r); err != nil {
		return nil, err
	}
	out := map[string]int64{}
	for _, h := range r {
		out[h.Host] = h.Score * x.Weight * (plugin.MaxScore / extenderv1.MaxExtenderPriority)
	}
	return out, nil
}

// Preempt says which pods would have to go from which nodes, by the names of the
// nodes and the UIDs of the pods, given what the scheduler thinks of.
func (x *Extender) Preempt(ctx context.Context, p *corev1.Pod, victims map[string]*extenderv1.Victims) (map[string]*extenderv1.MetaVictims, error) {
	args := &extenderv1.ExtenderPreemptionArgs{Pod: p}
	if x.NodeCacheCapable {
		args.NodeNameToMetaVictims = map[string]*extenderv1.MetaVictims{}
		for node, v := range victims {
			m := &extenderv1.MetaVictims{NumPDBViolations: v.NumPDBViolations}
			for _, q := range v.Pods {
				m.Pods = append(m.Pods, &extenderv1.MetaPod{UID: string(q.UID)})
			}
			args.NodeNameToMetaVictims[node] = m
		}
	} else {
		args.NodeNameToVictims = victims
	}
	var r extenderv1.ExtenderPreemptionResult
	if err := x.ask(ctx, x.PreemptVerb, args, &r); err != nil {
		return nil, err
	}
	return r.NodeNameToMetaVictims, nil
}

// Bind has the extender bind the pod.
func (x *Extender) Bind(ctx context.Context, p *corev1.Pod, node string) error {
	var r extenderv1.ExtenderBindingResult
	err := x.ask(ctx, x.BindVerb, &extenderv1.ExtenderBindingArgs{PodName: p.Name, PodNamespace: p.Namespace, PodUID: p.UID, Node: node}, &r)
	if err == nil && r.Error != "" {
		err = fmt.Errorf("extender %s: %s", x.URLPrefix, r.Error)
	}
	return err
}
