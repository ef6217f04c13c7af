// Package staticpod defines the UID format of static pods. The node identifies a static pod by this UID. The control
// plane reads it from the mirror pod, which has a different UID of its own.
package staticpod

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

func shortHash(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:8])
}

// UID returns the UID of a static pod with the given content. It never collides with a UID from the API server, which
// has another format.
func UID(namespace, name string, content []byte) string {
	return shortHash([]byte(namespace+"/"+name)) + shortHash(content)
}

// Is reports whether uid can belong to a static pod with the given name. The check is needed because anyone who creates
// a pod can annotate it as the mirror of any other pod.
func Is(uid, namespace, name string) bool {
	return len(uid) == 32 && strings.HasPrefix(uid, shortHash([]byte(namespace+"/"+name)))
}
