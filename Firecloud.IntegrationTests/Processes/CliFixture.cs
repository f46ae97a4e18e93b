using System.Diagnostics;
using Firecloud.Client;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>A single-node cluster, and bash scripts that run the command line against it.</summary>
public sealed class CliFixture : IAsyncLifetime
{
    private readonly string _address = $"127.0.0.1:{FreePorts.Udp(1)[0]}";
    private readonly string _root = Directory.CreateTempSubdirectory("firecloud-").FullName;
    private ServerProcess? _node;

    internal FirecloudClient Client { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        _node = ServerProcess.StartHost("0", _address, "--memory");
        var timeout = TimeSpan.FromSeconds(60);
        Client = await FirecloudClient.ConnectAsync([_address], new FirecloudClientOptions { ConnectTimeout = timeout });
        Assert.True((await Client.PutAsync("ready", "", timeout: timeout)).IsDone);
    }

    public async Task DisposeAsync()
    {
        if (Client is not null)
            await Client.DisposeAsync();
        if (_node is not null)
            await _node.DisposeAsync();
        Directory.Delete(_root, recursive: true);
    }

    /// <summary>
    /// Creates the start info for a bash script that runs in an empty directory with default signal dispositions. The script
    /// invokes the Firecloud CLI as $FC.
    /// </summary>
    internal ProcessStartInfo Script(string script)
    {
        var info = Command.Program("env", "--default-signal", "bash", "-c", script);
        info.WorkingDirectory = Directory.CreateDirectory(Path.Combine(_root, Path.GetRandomFileName())).FullName;
        info.Environment["FC"] = $"dotnet {Command.HostDll}";
        info.Environment["FIRECLOUD_NODES"] = _address;
        return info;
    }

    internal Task<Finished> RunAsync(string script) => Command.RunAsync(Script(script));

    internal RunningScript Start(string script) => new(Process.Start(Script(script))!);
}

/// <summary>A script that a test interacts with while it runs.</summary>
internal sealed class RunningScript(Process process) : IDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    /// <summary>Reads the output up to the first line that contains a marker, and returns the rest of that line.</summary>
    public async Task<string> ReadAfterAsync(string marker)
    {
        var skipped = "";
        while (await process.StandardOutput.ReadLineAsync().WaitAsync(Timeout) is { } line)
        {
            if (line.Split(marker, 2) is [_, var rest])
                return rest;
            skipped += line + '\n';
        }
        throw new InvalidOperationException($"The output ended without '{marker}':\n{skipped}");
    }

    public Task TypeAsync(string text) => process.StandardInput.WriteAsync(text).WaitAsync(Timeout);

    public Task SignalAsync(string name) => Command.RunAsync(Command.Program("kill", $"-{name}", $"{process.Id}"));

    public async Task<int> ExitCodeAsync()
    {
        await process.WaitForExitAsync().WaitAsync(Timeout);
        return process.ExitCode;
    }

    public Task<string> ErrorsAsync() => process.StandardError.ReadToEndAsync().WaitAsync(Timeout);

    public void Dispose()
    {
        process.Kill(entireProcessTree: true);
        process.Dispose();
    }
}
