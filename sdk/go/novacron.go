// Package novacron is a client for NovaCron's HTTP API. Its methods and types are generated from
// the API's OpenAPI document.
package novacron

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

const (
	requestTimeMax = time.Minute
	pollEvery      = 500 * time.Millisecond
	outageMax      = time.Minute
)

var transientStatuses = []int{429, 502, 503, 504}

// Error is a refused request (with Status), or an operation that did not succeed (with Operation).
type Error struct {
	// Code is one of NovaCron's failure codes, or "cancelled".
	Code      string
	Detail    string
	Remedy    string
	Status    int
	Operation *Operation
}

func (e *Error) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%s: %s. %s", e.Code, e.Detail, e.Remedy), ". ")
}

type sender struct {
	transport http.RoundTripper
	token     string
}

func (s sender) Do(request *http.Request) (*http.Response, error) {
	request.Header.Set("Authorization", "Bearer "+s.token)
	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", request.URL, err)
	}
	status, kind := response.StatusCode, response.Header.Get("Content-Type")
	if status < 300 && !strings.HasPrefix(kind, "text/html") {
		return response, nil
	}
	defer response.Body.Close()
	var refusal Error
	if kind == "application/problem+json" && json.NewDecoder(response.Body).Decode(&refusal) == nil {
		return nil, &refusal
	}
	detail := fmt.Sprintf("%s: status %d, %s", request.URL, status, kind)
	return nil, &Error{Code: "api/unreachable", Detail: detail, Status: status}
}

// Connect returns a client whose calls return an *Error when the server refuses them.
func Connect(url, token string) (*ClientWithResponses, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.ResponseHeaderTimeout = requestTimeMax
	return NewClientWithResponses(url, WithHTTPClient(sender{transport, token}))
}

// Wait waits until an operation has succeeded, and returns an *Error if it ends otherwise. It
// outlasts a minute without the server. The context ends the wait, not the operation. onProgress
// may be nil.
func (c *ClientWithResponses) Wait(
	ctx context.Context, operation *Operation, onProgress func(*Operation),
) (*Operation, error) {
	if operation == nil {
		return nil, errors.New("the server's answer holds no operation")
	}
	for answered := time.Now(); operation.State == OperationStateRunning; {
		if onProgress != nil {
			onProgress(operation)
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%s is still running: %w", operation.WorkflowId, ctx.Err())
		case <-time.After(pollEvery):
		}
		result, err := c.GetOperationWithResponse(ctx, operation.Id)
		refusal, isRefusal := errors.AsType[*Error](err)
		switch {
		case err == nil:
			operation, answered = result.JSON200, time.Now()
		case isRefusal && !slices.Contains(transientStatuses, refusal.Status),
			time.Since(answered) > outageMax:
			return nil, err
		}
	}
	if operation.State == OperationStateSucceeded {
		return operation, nil
	}
	end := &Error{Code: string(operation.State), Detail: operation.WorkflowId, Operation: operation}
	if failure := operation.Failure; failure != nil {
		end.Code, end.Detail, end.Remedy = failure.Code, failure.Detail, failure.Remedy
	}
	return nil, end
}
