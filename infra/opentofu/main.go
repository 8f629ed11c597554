// The OpenTofu provider for NovaCron.
package main

import (
	"cmp"
	"context"
	"log"
	"os"

	"github.com/hashicorp/terraform-plugin-framework/datasource"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

type cluster struct{}

func (cluster) Metadata(_ context.Context, _ provider.MetadataRequest, out *provider.MetadataResponse) {
	out.TypeName = "novacron"
}

func (cluster) Schema(_ context.Context, _ provider.SchemaRequest, out *provider.SchemaResponse) {
	out.Schema = schema.Schema{Attributes: map[string]schema.Attribute{
		"url": schema.StringAttribute{
			Optional: true, Description: "The API server. Default: NOVACRON_API_URL.",
		},
		"token": schema.StringAttribute{
			Optional: true, Sensitive: true,
			Description: "An operator's or an admin's token. Default: NOVACRON_API_TOKEN.",
		},
	}}
}

func (cluster) Configure(
	ctx context.Context, in provider.ConfigureRequest, out *provider.ConfigureResponse,
) {
	var config struct {
		URL   types.String `tfsdk:"url"`
		Token types.String `tfsdk:"token"`
	}
	out.Diagnostics.Append(in.Config.Get(ctx, &config)...)
	url := cmp.Or(config.URL.ValueString(), os.Getenv("NOVACRON_API_URL"))
	token := cmp.Or(config.Token.ValueString(), os.Getenv("NOVACRON_API_TOKEN"))
	if url == "" || token == "" || config.URL.IsUnknown() || config.Token.IsUnknown() {
		out.Diagnostics.AddError("The API server or its token is not known",
			"Set url and token, or NOVACRON_API_URL and NOVACRON_API_TOKEN, before planning.")
		return
	}
	client, err := connect(url, token)
	if !failed(&out.Diagnostics, "Cannot use "+url, err) {
		out.ResourceData = client
	}
}

func (cluster) Resources(context.Context) []func() resource.Resource {
	return []func() resource.Resource{
		func() resource.Resource { return &vmResource{} },
		resourceOf[protection]("novacron_protection", "vm"),
		resourceOf[schedule]("novacron_schedule", "name"),
		resourceOf[project]("novacron_project", "name"),
	}
}

func (cluster) DataSources(context.Context) []func() datasource.DataSource { return nil }

func main() {
	options := providerserver.ServeOpts{Address: "novacron.internal/novacron/novacron"}
	create := func() provider.Provider { return cluster{} }
	if err := providerserver.Serve(context.Background(), create, options); err != nil {
		log.Fatal(err)
	}
}
