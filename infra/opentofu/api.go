package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	novacron "novacron/sdk"
)

const (
	jsonType     = "application/json"
	rateTriesMax = 60
)

var errOldServer = errors.New("this needs an API server of NovaCron 0.3.0 or later")

type api struct{ *novacron.ClientWithResponses }

// rateRetrier repeats what the rate limit refuses, because a plan reads many resources at once.
type rateRetrier struct{ next novacron.HttpRequestDoer }

func (r rateRetrier) Do(request *http.Request) (*http.Response, error) {
	for try := 1; ; try++ {
		response, err := r.next.Do(request)
		if !hasCode(err, "api/rate") || try == rateTriesMax {
			return response, err
		}
		select {
		case <-request.Context().Done():
			return nil, err
		case <-time.After(time.Second):
		}
		request = request.Clone(request.Context())
		if request.GetBody != nil {
			if request.Body, err = request.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

func connect(url, token string) (api, error) {
	client, err := novacron.Connect(url, token)
	if err == nil {
		plain := client.ClientInterface.(*novacron.Client)
		plain.Client = rateRetrier{plain.Client}
	}
	return api{client}, err
}

// wait takes the result of a call that starts an operation.
func (a api) wait(
	ctx context.Context, started interface{ GetJSON202() *novacron.Operation }, err error,
) error {
	if err == nil {
		_, err = a.Wait(ctx, started.GetJSON202(), nil)
	}
	return err
}

// encode writes JSON as OpenTofu's jsonencode does. All values here came from JSON or HCL.
func encode(value any) []byte {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return text
}

func body(value any) io.Reader { return bytes.NewReader(encode(value)) }

func hasCode(err error, code string) bool {
	refusal, isRefusal := errors.AsType[*novacron.Error](err)
	return isRefusal && refusal.Code == code
}

// except drops an error of this code.
func except(code string, err error) error {
	if hasCode(err, code) {
		return nil
	}
	return err
}

func failed(diagnostics *diag.Diagnostics, summary string, err error) bool {
	if err != nil {
		diagnostics.AddError(summary, err.Error())
	}
	return err != nil
}
