package autoscaler

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/autoscaling"
)

const (
	statusConfigMap = "cluster-autoscaler-status"
	// statusRefreshInterval is how often an unchanged status is written again.
	statusRefreshInterval = time.Minute
)

// status is the cluster-wide part of upstream's status document.
type status struct {
	Time             string `json:"time"`
	AutoscalerStatus string `json:"autoscalerStatus"`
	Message          string `json:"message,omitempty"`
	ClusterWide      struct {
		Health    statusCondition `json:"health"`
		ScaleUp   statusCondition `json:"scaleUp"`
		ScaleDown statusCondition `json:"scaleDown"`
	} `json:"clusterWide"`
}

type statusCondition struct {
	Status     string `json:"status"`
	Candidates int    `json:"candidates,omitempty"`
	NodeCounts struct {
		Registered nodeCounts `json:"registered"`
	} `json:"nodeCounts,omitzero"`
	LastProbeTime      metav1.Time `json:"lastProbeTime"`
	LastTransitionTime metav1.Time `json:"lastTransitionTime"`
}

func (c *statusCondition) set(value string, now time.Time) {
	if c.Status != value {
		c.Status, c.LastTransitionTime = value, metav1.NewTime(now)
	}
}

// updated returns the status after a scan. It leaves the probe times as they are.
func (s status) updated(o observation, p plan) status {
	s.AutoscalerStatus, s.Message = "Running", ""
	if o.settingsError != nil {
		s.Message = o.settingsError.Error()
	}
	health, scaleUp, scaleDown := "Healthy", "NoActivity", "NoCandidates"
	if !p.nodes.healthy() {
		health = "Unhealthy"
	}
	for _, h := range p.hosts {
		if h.state.Phase == autoscaling.Starting {
			scaleUp = "InProgress"
		}
		if h.unneeded {
			scaleDown = "CandidatesPresent"
		}
	}
	wide := &s.ClusterWide
	wide.Health.set(health, o.now)
	wide.ScaleUp.set(scaleUp, o.now)
	wide.ScaleDown.set(scaleDown, o.now)
	wide.Health.NodeCounts.Registered, wide.ScaleDown.Candidates = p.nodes, len(p.timers.unneededSince)
	return s
}

// statusWriter maintains the status ConfigMap.
type statusWriter struct {
	client    kubernetes.Interface
	written   status
	writtenAt time.Duration
}

func (w *statusWriter) write(ctx context.Context, o observation, p plan) error {
	s := w.written.updated(o, p)
	if s == w.written && o.uptime-w.writtenAt < statusRefreshInterval {
		return nil
	}
	s.Time = o.now.UTC().String()
	now, wide := metav1.NewTime(o.now), &s.ClusterWide
	wide.Health.LastProbeTime, wide.ScaleUp.LastProbeTime, wide.ScaleDown.LastProbeTime = now, now, now
	document, err := yaml.Marshal(s)
	if err != nil {
		return fmt.Errorf("encode the status: %w", err)
	}
	object := &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: statusConfigMap, Annotations: map[string]string{lastUpdatedAnnotation: s.Time}},
		Data:       map[string]string{"status": string(document)},
	}
	configMaps := w.client.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	if _, err = configMaps.Update(ctx, object, metav1.UpdateOptions{}); apierrors.IsNotFound(err) {
		_, err = configMaps.Create(ctx, object, metav1.CreateOptions{})
	}
	if err != nil {
		return fmt.Errorf("write ConfigMap %s: %w", statusConfigMap, err)
	}
	w.written, w.writtenAt = s, o.uptime
	return nil
}

// remove deletes the ConfigMap if this instance has written it.
func (w *statusWriter) remove(ctx context.Context) error {
	if w.written.Time == "" {
		return nil
	}
	err := w.client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Delete(ctx, statusConfigMap, metav1.DeleteOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete ConfigMap %s: %w", statusConfigMap, err)
	}
	w.written = status{}
	return nil
}
