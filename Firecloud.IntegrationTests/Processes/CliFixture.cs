using System.Diagnostics;
using Firecloud.Client;
using Firecloud.TestSupport.Clusters;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

/// <summary>A fixture that starts a single-node cluster and runs bash scripts that invoke the CLI against the cluster.</summary>
public sealed class CliFixture : IAsyncLifetime
{
    private ProcessCluster? _cluster;

    internal FirecloudClient Client => _cluster!.Client;

    public async Task InitializeAsync()
    {
        _cluster = await ProcessCluster.StartAsync(votes: [1]);
        await Client.WithTimeout(TimeSpan.FromSeconds(60)).PutAsync("ready", "");
    }

    public async Task DisposeAsync()
    {
        if (_cluster is not null)
            await _cluster.DisposeAsync();
    }

    /// <summary>
    /// Creates the start info for a bash script. The script runs in an empty directory with default signal handling, and can
    /// invoke the Firecloud CLI as $FC.
    /// </summary>
    internal ProcessStartInfo Script(string script)
    {
        var info = Command.Program("env", "--default-signal", "bash", "-c", script);
        info.WorkingDirectory = Directory
            .CreateDirectory(Path.Combine(_cluster!.RootDirectory, Path.GetRandomFileName()))
            .FullName;
        info.Environment["FC"] = $"dotnet {Command.HostDll}";
        info.Environment["FIRECLOUD_NODES"] = _cluster.Addresses[0];
        return info;
    }

    internal Task<ProcessResult> RunAsync(string script) => Command.RunAsync(Script(script));

    internal RunningScript Start(string script) => new(Script(script));
}

/// <summary>A script that a test interacts with while it runs.</summary>
/// <remarks>
/// This class does not use CliWrap, because the tests observe child processes that outlive the script. CliWrap closes standard
/// input when the script exits, and reports the exit only after all child processes have closed the output pipes.
/// </remarks>
internal sealed class RunningScript(ProcessStartInfo command) : IDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    private readonly Process _process = Process.Start(command)!;

    /// <summary>Reads the output up to the first line that contains a marker, and returns the rest of that line.</summary>
    public async Task<string> ReadAfterAsync(string marker)
    {
        var skipped = "";
        while (await _process.StandardOutput.ReadLineAsync().WaitAsync(Timeout) is { } line)
        {
            if (line.Split(marker, 2) is [_, var rest])
                return rest;
            skipped += line + '\n';
        }
        throw new InvalidOperationException($"The output ended without '{marker}':\n{skipped}");
    }

    public Task TypeAsync(string text) => _process.StandardInput.WriteAsync(text).WaitAsync(Timeout);

    public Task SignalAsync(string name) => Command.RunAsync(Command.Kill($"-{name}", $"{_process.Id}"));

    public async Task<int> ExitCodeAsync()
    {
        await _process.WaitForExitAsync().WaitAsync(Timeout);
        return _process.ExitCode;
    }

    public Task<string> ErrorsAsync() => _process.StandardError.ReadToEndAsync().WaitAsync(Timeout);

    public void Dispose()
    {
        _process.Kill(entireProcessTree: true);
        _process.Dispose();
    }
}
