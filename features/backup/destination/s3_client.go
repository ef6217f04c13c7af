package destination

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/internal/host/settingfile"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// newS3Client reads the credentials and returns a client that uses tr. Errors name the configuration key setting.
func newS3Client(c snapshotapi.S3Config, setting string, tr *http.Transport) (*minio.Client, error) {
	u, err := url.Parse(c.Endpoint)
	if err != nil {
		return nil, err
	}
	access, err := readKey(setting+".accessKeyFile", c.AccessKeyFile)
	if err != nil {
		return nil, err
	}
	key, err := readKey(setting+".secretKeyFile", c.SecretKeyFile)
	if err != nil {
		return nil, err
	}
	tr.MaxIdleConnsPerHost = 32
	tr.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CAFile != "" {
		pem, err := settingfile.Read(setting+".caFile", c.CAFile)
		if err != nil {
			return nil, err
		}
		tr.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !tr.TLSClientConfig.RootCAs.AppendCertsFromPEM(textfile.NormalizeArmor(pem)) {
			return nil, fmt.Errorf("%s.caFile holds no certificate", setting)
		}
	}
	return minio.New(u.Host, &minio.Options{Creds: credentials.NewStaticV4(access, key, ""), Secure: u.Scheme == "https", Region: c.Region, Transport: tr})
}
