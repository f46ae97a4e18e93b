using Firecloud.Client;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Firecloud.Tests.Docs;

/// <summary>The web application that <see cref="TestingGuideTests"/> starts.</summary>
internal sealed class Program
{
    public static void Main(string[] arguments)
    {
        // Disable configuration reloading, which would create a file watcher for every directory of the test project.
        var builder = WebApplication.CreateBuilder([.. arguments, "--hostBuilder:reloadConfigOnChange=false"]);
        builder.Logging.ClearProviders();
        builder.Services.AddFirecloud();
        var app = builder.Build();
        app.MapGet("/products/{id}", async (string id, IFirecloudClient store) => (await store.GetAsync($"product:{id}"))?.Text);
        app.Run();
    }
}
