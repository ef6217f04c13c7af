package apiserver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"
)

// Decrypter returns a function that checks whether a stored value can be decrypted with an EncryptionConfiguration, in
// the same way as the API server does it. It may call KMS plugins until ctx ends. Its errors never quote keys or
// values.
func Decrypter(ctx context.Context, config []byte) (func(ctx context.Context, key string, value []byte) error, error) {
	read, err := PlaintextReader(ctx, config)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, key string, stored []byte) error {
		_, err := read(ctx, key, stored)
		return err
	}, nil
}

// PlaintextReader is like Decrypter, but its function also returns the decrypted value.
func PlaintextReader(ctx context.Context, config []byte) (func(ctx context.Context, key string, value []byte) ([]byte, error), error) {
	// Upstream only accepts a path, and the keys must not be written to disk.
	fd, err := unix.MemfdCreate("encryption", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create an in-memory file for the encryption configuration: %w", err)
	}
	f := os.NewFile(uintptr(fd), "encryption")
	defer f.Close()
	if _, err := f.Write(config); err != nil {
		return nil, fmt.Errorf("write the encryption configuration to an in-memory file: %w", err)
	}
	loaded, err := encryptionconfig.LoadEncryptionConfig(ctx, fmt.Sprintf("/proc/self/fd/%d", fd), false, "")
	if err != nil {
		return nil, errNoEncryptionConfig
	}
	return func(ctx context.Context, key string, stored []byte) ([]byte, error) {
		resource, _, _ := strings.Cut(strings.TrimPrefix(key, "/registry/"), "/")
		err := errors.New("the configuration has no key for " + resource)
		if t, ok := loaded.Transformers[schema.GroupResource{Resource: resource}]; ok {
			var plain []byte
			if plain, _, err = t.TransformFromStorage(ctx, stored, value.DefaultContext(key)); err == nil {
				return plain, nil
			}
		}
		// A rule may name the resource with its group or with a wildcard, so try every transformer.
		for _, t := range loaded.Transformers {
			if plain, _, other := t.TransformFromStorage(ctx, stored, value.DefaultContext(key)); other == nil {
				return plain, nil
			}
		}
		return nil, err
	}, nil
}
