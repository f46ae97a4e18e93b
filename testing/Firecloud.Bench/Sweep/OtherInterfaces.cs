using System.Runtime.InteropServices;
using System.Text;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;

namespace Firecloud.Bench.Sweep;

/// <summary>Runs a step through the .NET client, HTTP, the C library or the command line.</summary>
/// <param name="cluster">The running cluster.</param>
/// <param name="httpPort">The HTTP port of its last member.</param>
internal sealed class OtherInterfaces(ProcessCluster cluster, int httpPort) : IDisposable
{
    private const int MaxValueBytes = 2048;

    private static readonly string LibraryFile = Path.Combine(Command.Root, "integrations/lib739kv/lib739kv.so");

    private readonly HttpClient _http = new()
    {
        BaseAddress = new Uri($"http://127.0.0.1:{httpPort}"),
        DefaultRequestHeaders = { { "X-Firecloud", "1" } },
    };
    private readonly WorkDirectory _directory = new();
    private nint _library;

    private delegate int Initialize(string?[] servers);

    private delegate int Get(string key, byte[] value);

    private delegate int Put(string key, string value, byte[] oldValue);

    /// <exception cref="IOException">The step was refused.</exception>
    public async Task RunAsync(string[] words, CancellationToken stop)
    {
        try
        {
            await (
                words switch
                {
                    ["@client", var method, .. var arguments] => ClientCalls.All[method](cluster.Client, arguments),
                    ["@http", var method, var path, .. var body] => SendAsync(new(method), path, string.Join(' ', body), stop),
                    ["@cli", .. var arguments] => RunCommandAsync(arguments),
                    ["@c", .. var arguments] => Task.Run(() => CallLibrary(arguments), stop),
                    _ => throw new FormatException($"The interface '{words[0]}' is unknown."),
                }
            );
        }
        catch (Exception e) when (e is FirecloudException or HttpRequestException)
        {
            throw new IOException(e.Message, e);
        }
    }

    public void Dispose()
    {
        _http.Dispose();
        _directory.Dispose();
    }

    private async Task SendAsync(HttpMethod method, string path, string body, CancellationToken stop)
    {
        using var request = new HttpRequestMessage(method, path);
        request.Content = body == "" ? null : new ByteArrayContent(Encoding.UTF8.GetBytes(body));
        using var response = await _http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, stop);
        response.EnsureSuccessStatusCode();
        var content = await response.Content.ReadAsStreamAsync(stop);
        if (response.Content.Headers.ContentType?.MediaType != "text/event-stream")
        {
            await content.CopyToAsync(Stream.Null, stop);
            return;
        }
        using var events = new StreamReader(content);
        var end = path.StartsWith("/api/v1/watch", StringComparison.Ordinal) ? "event: caughtup" : "data:";
        for (var line = ""; !line.StartsWith(end, StringComparison.Ordinal); )
            line = await events.ReadLineAsync(stop) ?? throw new IOException("The events have ended.");
    }

    private async Task RunCommandAsync(string[] arguments)
    {
        var file = Path.Combine(_directory.Path, "file.backup");
        if (arguments.Contains("OUTPUT"))
            File.Delete(file);
        if (Array.IndexOf(arguments, "TEXT") is >= 0 and var start)
        {
            await File.WriteAllTextAsync(file, string.Join(' ', arguments[(start + 1)..]));
            arguments = [.. arguments[..start], "INPUT"];
        }
        var result = await cluster.RunAsync([.. arguments.Select(argument => argument is "INPUT" or "OUTPUT" ? file : argument)]);
        if (result.ExitCode != 0)
            throw new IOException(result.Errors.Trim());
    }

    private void CallLibrary(string[] arguments)
    {
        if (_library == 0)
        {
            if (!NativeLibrary.TryLoad(LibraryFile, out _library))
                throw new IOException("The C library is missing. To build it, run: make -C integrations/lib739kv");
            GetFunction<Initialize>("kv739_init")([cluster.Addresses[^1], null]);
        }
        var buffer = new byte[MaxValueBytes + 1];
        var status = arguments is ["put", var key, var value]
            ? GetFunction<Put>("kv739_put")(key, value, buffer)
            : GetFunction<Get>("kv739_get")(arguments[1], buffer);
        if (status < 0)
            throw new IOException($"kv739_{arguments[0]} has failed.");
    }

    private T GetFunction<T>(string name)
        where T : Delegate => Marshal.GetDelegateForFunctionPointer<T>(NativeLibrary.GetExport(_library, name));
}
