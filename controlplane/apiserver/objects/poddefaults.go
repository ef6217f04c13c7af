package objects

import (
	"bytes"
	"hash/maphash"

	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/storage/value"
)

const (
	// maxKnownSpecs limits the memory of podDefaultsChecker.
	maxKnownSpecs = 1 << 16
	// Admission gives each pod a token volume whose name ends in random characters. The first byte is the name's length.
	tokenVolumePrefix       = "\x15kube-api-access-"
	tokenVolumeSuffixLength = 5
)

// podDefaultsChecker finds out whether a stored pod has all the defaults that decoding would give it, so that its bytes
// can be used as they are. A pod can lack some if admission changed it, or if it was written by another Kubernetes
// version or under other feature gates. The checker runs upstream's defaulter once for all replicas of a spec.
type podDefaultsChecker struct {
	defaulter     runtime.ObjectDefaulter
	seed          maphash.Seed
	completeSpecs hashSet // by specHash
}

func newPodDefaultsChecker(defaulter runtime.ObjectDefaulter) *podDefaultsChecker {
	return &podDefaultsChecker{defaulter: defaulter, seed: maphash.MakeSeed()}
}

// hasDefaults reports whether decoding would leave p unchanged. The metadata has no defaults. Those of the status are
// the pod IP, and the rounding of quantities, which every API server does before it stores them.
func (c *podDefaultsChecker) hasDefaults(p *storedPod) bool {
	hash, wellFormed := c.specHash(p.spec)
	if _, consistent := p.podIP(); !consistent || !wellFormed {
		return false
	}
	if c.completeSpecs.has(hash) {
		return true
	}
	var pod corev1.Pod
	if pod.Spec.Unmarshal(p.spec) != nil {
		return false
	}
	c.defaulter.Default(&pod)
	if defaulted, err := pod.Spec.Marshal(); err != nil || !bytes.Equal(defaulted, p.spec) {
		return false
	}
	c.completeSpecs.add(hash, maxKnownSpecs)
	return true
}

// specHash hashes a spec without the names that differ between replicas. No default depends on those names.
func (c *podDefaultsChecker) specHash(spec []byte) (hash uint64, wellFormed bool) {
	var h maphash.Hash // its writes cannot fail
	h.SetSeed(c.seed)
	hashFields := func(fields []byte) {
		for len(fields) > 0 {
			end := len(fields)
			if i := bytes.Index(fields, []byte(tokenVolumePrefix)); i >= 0 {
				end = i + len(tokenVolumePrefix)
			}
			_, _ = h.Write(fields[:end])
			fields = fields[min(end+tokenVolumeSuffixLength, len(fields)):]
		}
	}
	from := 0
	for at := 0; at < len(spec); {
		number, kind, n := protowire.ConsumeField(spec[at:])
		if n < 0 {
			return 0, false
		}
		if kind == protowire.BytesType && (number == nodeNameField || number == hostnameField) {
			hashFields(spec[from : at+protowire.SizeTag(number)])
			from = at + n
		}
		at += n
	}
	hashFields(spec[from:])
	return h.Sum64(), true
}

// verifyPod marks v, whose bytes are p, as verified if it has all its defaults, and reports whether it is verified.
func (r *Resource) verifyPod(v *version, p *storedPod) bool {
	if v.verifiedAPIVersion.Load() == nil && r.podDefaults.hasDefaults(p) {
		// An encryption configuration without the identity provider refuses unencrypted values.
		if _, _, err := r.c.Transformer.TransformFromStorage(r.ctx, p.value, value.DefaultContext(v.stored.Key())); err == nil {
			r.markVerified(v, &p.storedProto)
		}
	}
	return v.verifiedAPIVersion.Load() != nil
}

// isVerified reports whether the stored bytes of v can be sent in place of an encoder's output. It decodes no object.
func (r *Resource) isVerified(v *version) bool {
	return v.verifiedAPIVersion.Load() != nil || r.readStoredPod(v, func(p storedPod) bool { return r.verifyPod(v, &p) })
}
