package encryption

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/store"
)

// operatorKeyName returns "PROVIDER NAME" for a value that the operator's encryptionConfig encrypted, and otherwise "".
// Such a value begins with k8s:enc:PROVIDER:VERSION:NAME:.
func operatorKeyName(stored []byte) string {
	provider := operatorProvider(stored)
	if provider == "" {
		return ""
	}
	if fields := bytes.SplitN(stored, []byte(":"), 6); len(fields) == 6 {
		return provider + " " + string(fields[4])
	}
	return provider
}

// operatorKey is one key of an EncryptionConfiguration. That of a KMS has no secret.
type operatorKey struct {
	provider string
	key      apiserverv1.Key
}

// name equals the operatorKeyName of the key's values.
func (k operatorKey) name() string {
	return operatorKeyName([]byte("k8s:enc:" + k.provider + ":v1:" + k.key.Name + ":"))
}

func (k operatorKey) asProvider() (p apiserverv1.ProviderConfiguration) {
	switch keys := []apiserverv1.Key{k.key}; k.provider {
	case "aesgcm":
		p.AESGCM = &apiserverv1.AESConfiguration{Keys: keys}
	case "aescbc":
		p.AESCBC = &apiserverv1.AESConfiguration{Keys: keys}
	case "secretbox":
		p.Secretbox = &apiserverv1.SecretboxConfiguration{Keys: keys}
	}
	return p
}

func keysOfRules(rules ...apiserverv1.ResourceConfiguration) (all []operatorKey) {
	add := func(provider string, keys ...apiserverv1.Key) {
		for _, key := range keys {
			all = append(all, operatorKey{provider, key})
		}
	}
	for _, rule := range rules {
		for _, p := range rule.Providers {
			switch {
			case p.AESGCM != nil:
				add("aesgcm", p.AESGCM.Keys...)
			case p.AESCBC != nil:
				add("aescbc", p.AESCBC.Keys...)
			case p.Secretbox != nil:
				add("secretbox", p.Secretbox.Keys...)
			case p.KMS != nil:
				add("kms", apiserverv1.Key{Name: p.KMS.Name})
			}
		}
	}
	return all
}

func parseOperatorConfig(file []byte) (config apiserverv1.EncryptionConfiguration, err error) {
	if yamlfile.Unmarshal(file, &config) != nil { // The parser's error could quote a key.
		err = errors.New("the encryption configuration cannot be parsed")
	}
	return config, err
}

// OperatorKeyRetainer keeps a key that the operator has removed from encryptionConfig in the sealed document, and thus in
// snapshots, while a stored value names it. It is for one goroutine.
type OperatorKeyRetainer struct {
	Store *store.Store

	// The result for the last file is reused for idleScanInterval, because computing it reads every object.
	loaded, result []byte
	scannedAt      time.Time
}

// ConfigToSeal returns the loaded EncryptionConfiguration, with the keys of the sealed one that are still in use.
func (r *OperatorKeyRetainer) ConfigToSeal(sealed, loaded []byte) ([]byte, error) {
	if len(sealed) == 0 || len(loaded) == 0 || bytes.Equal(sealed, loaded) {
		return loaded, nil
	}
	if bytes.Equal(loaded, r.loaded) && bytes.Equal(sealed, r.result) && time.Since(r.scannedAt) < idleScanInterval {
		return sealed, nil
	}
	inUse := map[string]bool{}
	var buffer []byte
	err := r.Store.Scan([]byte("/registry/"), []byte("/registry0"), 0, func(v *store.Version) bool {
		inUse[operatorKeyName(v.ValueUsing(&buffer))] = true
		return true
	})
	if err != nil {
		return nil, err
	}
	r.loaded, r.scannedAt = loaded, time.Now()
	r.result, err = addKeysInUse(sealed, loaded, inUse)
	return r.result, err
}

// addKeysInUse appends the missing keys after the providers of loaded, where they only decrypt.
func addKeysInUse(sealed, loaded []byte, inUse map[string]bool) ([]byte, error) {
	old, _ := parseOperatorConfig(sealed) // A configuration that cannot be parsed has no key to keep.
	config, err := parseOperatorConfig(loaded)
	if err != nil {
		return nil, err
	}
	present := keysOfRules(config.Resources...)
	var missing []apiserverv1.ProviderConfiguration
	for _, key := range keysOfRules(old.Resources...) {
		if key.provider != "kms" && inUse[key.name()] && !slices.Contains(present, key) {
			present, missing = append(present, key), append(missing, key.asProvider())
		}
	}
	if len(missing) == 0 {
		return loaded, nil
	}
	for _, rule := range old.Resources {
		for _, resource := range rule.Resources {
			if !hasRuleFor(config, resource) {
				config.Resources = append(config.Resources, apiserverv1.ResourceConfiguration{
					Resources: []string{resource}, Providers: []apiserverv1.ProviderConfiguration{{Identity: &apiserverv1.IdentityConfiguration{}}},
				})
			}
		}
	}
	for i := range config.Resources {
		config.Resources[i].Providers = append(config.Resources[i].Providers, missing...)
	}
	return yaml.Marshal(config)
}

func hasRuleFor(config apiserverv1.EncryptionConfiguration, resource string) bool {
	patterns := []string{resource, "*." + schema.ParseGroupResource(resource).Group, "*.*"}
	return slices.ContainsFunc(config.Resources, func(rule apiserverv1.ResourceConfiguration) bool {
		return slices.ContainsFunc(rule.Resources, func(name string) bool { return slices.Contains(patterns, name) })
	})
}
