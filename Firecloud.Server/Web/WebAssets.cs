using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>Serves the static files of the web UI, which are embedded in this assembly.</summary>
internal static class WebAssets
{
    private static readonly (string Path, string File, string Type)[] Files =
    [
        ("/", "index.html", "text/html; charset=utf-8"),
        ("/page.css", "page.css", "text/css; charset=utf-8"),
        ("/page.js", "page.js", "text/javascript; charset=utf-8"),
    ];

    public static void Map(WebApplication app)
    {
        app.MapGet(
            "/favicon.ico",
            (RequestDelegate)(
                context =>
                {
                    // Browsers request the icon automatically, so return an empty response instead of 404.
                    context.Response.StatusCode = StatusCodes.Status204NoContent;
                    return Task.CompletedTask;
                }
            )
        );
        foreach (var (path, file, type) in Files)
        {
            using var stream = typeof(WebAssets).Assembly.GetManifestResourceStream($"page/{file}")!;
            var bytes = new byte[stream.Length];
            stream.ReadExactly(bytes);
            app.MapGet(
                path,
                (RequestDelegate)(
                    context =>
                    {
                        context.Response.ContentType = type;
                        return context.Response.Body.WriteAsync(bytes, context.RequestAborted).AsTask();
                    }
                )
            );
        }
    }
}
