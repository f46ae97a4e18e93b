using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;

namespace Firecloud.IntegrationTests.Resp.Libraries;

/// <summary>Starts minimal ASP.NET Core applications on free loopback ports.</summary>
internal static class WebApp
{
    public static async Task<WebApplication> StartAsync(Action<IServiceCollection> addServices, Action<WebApplication> map)
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.WebHost.UseKestrelCore().UseUrls("http://127.0.0.1:0");
        addServices(builder.Services.AddRouting());
        var app = builder.Build();
        map(app);
        await app.StartAsync();
        return app;
    }

    public static Uri GetUrl(this WebApplication app, string path) => new(app.Urls.Single() + path);
}
