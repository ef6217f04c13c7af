package destination

import (
	"fmt"
	"strings"
	"unicode"

	"github.com/tripod-cluster/tripod/internal/host/settingfile"
)

// readKey refuses a file that has more than the key, such as the credentials file of the AWS tools.
func readKey(setting, path string) (string, error) {
	key, err := settingfile.ReadSecret(setting, path)
	if err != nil {
		return "", err
	}
	if strings.ContainsFunc(key, unicode.IsControl) || strings.HasPrefix(strings.ToLower(key), "aws_") {
		return "", fmt.Errorf("%s must hold only the key, on one line: from an AWS credentials file, "+
			"put the value of aws_access_key_id into accessKeyFile, and that of aws_secret_access_key into secretKeyFile", setting)
	}
	return key, nil
}
