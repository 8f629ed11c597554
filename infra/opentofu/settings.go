package main

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/int64planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// settings is a struct with the attributes of a resource that holds no data of its own.
type settings[T any] interface {
	fmt.Stringer
	attributes() map[string]schema.Attribute
	// read returns nil if the cluster does not have it.
	read(context.Context, api) (*T, error)
	create(context.Context, api) (warnings []string, err error)
	update(context.Context, api) (warnings []string, err error)
	delete(context.Context, api) error
}

// settingsResource is the life cycle that protections, schedules and projects share.
type settingsResource[T settings[T]] struct {
	typeName string
	// The attribute that an import sets.
	key string
	api api
}

func resourceOf[T settings[T]](typeName, key string) func() resource.Resource {
	return func() resource.Resource { return &settingsResource[T]{typeName: typeName, key: key} }
}

// applied pairs the last applied attributes with the cluster's spelling of them, such as "60s"
// with "1min". The provider can then tell an edit from a spelling without parsing either.
type applied[T any] struct{ Written, Stored T }

const appliedKey = "applied"

type privateState interface {
	SetKey(context.Context, string, []byte) diag.Diagnostics
}

func (a applied[T]) respell(live *T) {
	written, stored, now := reflect.ValueOf(a.Written), reflect.ValueOf(a.Stored), reflect.ValueOf(live).Elem()
	for i := range now.NumField() {
		if reflect.DeepEqual(now.Field(i).Interface(), stored.Field(i).Interface()) {
			now.Field(i).Set(written.Field(i))
		}
	}
}

func optionalText(description string) schema.StringAttribute {
	return schema.StringAttribute{Optional: true, Description: description}
}

func requiredText(description string) schema.StringAttribute {
	return schema.StringAttribute{Required: true, Description: description}
}

func optionalList(description string) schema.Attribute {
	return schema.ListAttribute{Optional: true, ElementType: types.StringType, Description: description}
}

func replacing(attribute schema.StringAttribute) schema.Attribute {
	attribute.PlanModifiers = []planmodifier.String{stringplanmodifier.RequiresReplace()}
	return attribute
}

// vmCreation replaces a resource together with its VM, but not when it is first set, as after an import.
var vmCreation = schema.Int64Attribute{
	Optional: true, Description: "The created_at_ms of its novacron_vm.",
	PlanModifiers: []planmodifier.Int64{int64planmodifier.RequiresReplaceIf(
		func(_ context.Context, in planmodifier.Int64Request, out *int64planmodifier.RequiresReplaceIfFuncResponse) {
			out.RequiresReplace = !in.StateValue.IsNull() && !in.PlanValue.IsNull()
		}, "Another VM replaces it.", "Another VM replaces it.")},
}

func (r *settingsResource[T]) Metadata(_ context.Context, _ resource.MetadataRequest, out *resource.MetadataResponse) {
	out.TypeName = r.typeName
}

func (*settingsResource[T]) Schema(_ context.Context, _ resource.SchemaRequest, out *resource.SchemaResponse) {
	var none T
	out.Schema = schema.Schema{Attributes: none.attributes()}
}

func (r *settingsResource[T]) Configure(_ context.Context, in resource.ConfigureRequest, _ *resource.ConfigureResponse) {
	r.api, _ = in.ProviderData.(api)
}

func (r *settingsResource[T]) Create(ctx context.Context, in resource.CreateRequest, out *resource.CreateResponse) {
	var plan T
	if out.Diagnostics.Append(in.Plan.Get(ctx, &plan)...); out.Diagnostics.HasError() {
		return
	}
	var warnings []string
	existing, err := plan.read(ctx, r.api)
	if existing != nil {
		err = fmt.Errorf("it exists already; adopt it with `tofu import`, whose ID is its %s", r.key)
	} else if err == nil {
		warnings, err = plan.create(ctx, r.api)
	}
	if !failed(&out.Diagnostics, "Cannot create "+plan.String(), err) {
		out.Diagnostics.Append(out.State.Set(ctx, plan)...)
		out.Diagnostics.Append(r.record(ctx, plan, warnings, out.Private)...)
	}
}

func (r *settingsResource[T]) Read(ctx context.Context, in resource.ReadRequest, out *resource.ReadResponse) {
	var state T
	if out.Diagnostics.Append(in.State.Get(ctx, &state)...); out.Diagnostics.HasError() {
		return
	}
	live, err := state.read(ctx, r.api)
	if failed(&out.Diagnostics, "Cannot read "+state.String(), err) {
		return
	}
	if live == nil {
		out.State.RemoveResource(ctx)
		return
	}
	var last applied[T]
	if text, _ := in.Private.GetKey(ctx, appliedKey); json.Unmarshal(text, &last) == nil {
		last.respell(live)
	}
	out.Diagnostics.Append(out.State.Set(ctx, live)...)
}

func (r *settingsResource[T]) Update(ctx context.Context, in resource.UpdateRequest, out *resource.UpdateResponse) {
	var plan T
	if out.Diagnostics.Append(in.Plan.Get(ctx, &plan)...); out.Diagnostics.HasError() {
		return
	}
	warnings, err := plan.update(ctx, r.api)
	if !failed(&out.Diagnostics, "Cannot change "+plan.String(), err) {
		out.Diagnostics.Append(out.State.Set(ctx, plan)...)
		out.Diagnostics.Append(r.record(ctx, plan, warnings, out.Private)...)
	}
}

func (r *settingsResource[T]) Delete(ctx context.Context, in resource.DeleteRequest, out *resource.DeleteResponse) {
	var state T
	if out.Diagnostics.Append(in.State.Get(ctx, &state)...); !out.Diagnostics.HasError() {
		failed(&out.Diagnostics, "Cannot delete "+state.String(), state.delete(ctx, r.api))
	}
}

func (r *settingsResource[T]) ImportState(
	ctx context.Context, in resource.ImportStateRequest, out *resource.ImportStateResponse,
) {
	resource.ImportStatePassthroughID(ctx, path.Root(r.key), in, out)
}

// record does not fail on a failed read, which costs at most one needless change in the next plan.
func (r *settingsResource[T]) record(
	ctx context.Context, plan T, warnings []string, private privateState,
) (diagnostics diag.Diagnostics) {
	for _, warning := range warnings {
		diagnostics.AddWarning("Check "+plan.String(), warning)
	}
	if stored, _ := plan.read(ctx, r.api); stored != nil {
		diagnostics.Append(private.SetKey(ctx, appliedKey, encode(applied[T]{plan, *stored}))...)
	}
	return diagnostics
}
