package tainteviction

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestJudge(t *testing.T) {
	now := time.Unix(1e9, 0)
	added := metav1.NewTime(now.Add(-100 * time.Second))
	taint := func(key string) corev1.Taint {
		return corev1.Taint{Key: key, Value: "v", Effect: corev1.TaintEffectNoExecute, TimeAdded: &added}
	}
	for300, for10, forever := int64(300), int64(10), (*int64)(nil)
	exists := func(key string, s *int64) corev1.Toleration {
		return corev1.Toleration{Key: key, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: s}
	}
	for _, c := range []struct {
		name        string
		taints      []corev1.Taint
		tolerations []corev1.Toleration
		met         time.Duration // ago
		want        verdict
		in          time.Duration
	}{
		{"no taint", nil, nil, 0, stay, 0},
		{"only NoSchedule", []corev1.Taint{{Key: "a", Effect: corev1.TaintEffectNoSchedule}}, nil, time.Hour, stay, 0},
		{"not tolerated", []corev1.Taint{taint("a")}, nil, time.Hour, evict, 0},
		{"another is tolerated", []corev1.Taint{taint("a")}, []corev1.Toleration{exists("b", forever)}, time.Hour, evict, 0},
		{"for ever", []corev1.Taint{taint("a")}, []corev1.Toleration{exists("a", forever)}, time.Hour, stay, 0},
		{"everything for ever", []corev1.Taint{taint("a")}, []corev1.Toleration{{Operator: corev1.TolerationOpExists}}, time.Hour, stay, 0},
		{"by value", []corev1.Taint{taint("a")}, []corev1.Toleration{{Key: "a", Value: "v"}}, time.Hour, stay, 0},
		{"other value", []corev1.Taint{taint("a")}, []corev1.Toleration{{Key: "a", Value: "w"}}, time.Hour, evict, 0},
		{"counted from when it was seen", []corev1.Taint{taint("a")}, []corev1.Toleration{exists("a", &for300)}, 40 * time.Second, wait, 260 * time.Second},
		{"lost before we came, not tolerated", []corev1.Taint{taint(corev1.TaintNodeUnreachable)}, nil, 10 * time.Second, wait, 20 * time.Second},
		{"lost before we came, hardly tolerated", []corev1.Taint{taint(corev1.TaintNodeNotReady)}, []corev1.Toleration{exists("", &for10)}, 10 * time.Second, wait, 20 * time.Second},
		{"lost before we came, tolerated for longer", []corev1.Taint{taint(corev1.TaintNodeUnreachable)}, []corev1.Toleration{exists("", &for300)}, 10 * time.Second, wait, 290 * time.Second},
		{"time is over", []corev1.Taint{taint("a")}, []corev1.Toleration{exists("a", &for10)}, time.Hour, evict, 0},
		{"first of two", []corev1.Taint{taint("a")}, []corev1.Toleration{exists("a", &for10), exists("a", &for300)}, time.Minute, evict, 0},
		{"unlimited before limited", []corev1.Taint{taint("a")}, []corev1.Toleration{exists("", forever), exists("a", &for10)}, time.Hour, stay, 0},
		{"largest number of seconds", []corev1.Taint{taint("a")}, []corev1.Toleration{exists("a", new(int64(1<<63-1)))}, time.Hour, wait, 100*365*24*time.Hour - time.Hour},
		{"two taints, one untolerated", []corev1.Taint{taint("a"), taint("b")}, []corev1.Toleration{exists("a", forever)}, time.Hour, evict, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			pod := &corev1.Pod{Spec: corev1.PodSpec{Tolerations: c.tolerations}}
			what, at := judge(pod, c.taints, func(*corev1.Taint) time.Time { return now.Add(-c.met) }, now.Add(20*time.Second), now)
			if what != c.want || (what == wait && at.Sub(now) != c.in) {
				t.Errorf("verdict %d in %s, want %d in %s", what, at.Sub(now), c.want, c.in)
			}
		})
	}
}
