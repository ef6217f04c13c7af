// Package staticpod has the form of a static pod's UID. A node knows such a pod by it, and the control plane reads it
// from the pod's mirror, which has another one.
package staticpod

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

func half(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:8])
}

// UID is that of a static pod with this content. No UID that the API makes has its form.
func UID(namespace, name string, content []byte) string {
	return half([]byte(namespace+"/"+name)) + half(content)
}

// Is says whether uid can be that of a static pod of this name. Whoever makes a pod may annotate it as the mirror of
// any other.
func Is(uid, namespace, name string) bool {
	return len(uid) == 32 && strings.HasPrefix(uid, half([]byte(namespace+"/"+name)))
}
