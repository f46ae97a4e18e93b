// Starts the nodes with scripts/launch.sh, for benchmarks that measure the script itself. These nodes are not child processes.
// They are stopped with scripts/kill.sh and cannot be accessed through the Node method.
using System.Diagnostics;
using Firecloud.TestSupport.Processes;

namespace Firecloud.TestSupport.Clusters;

internal sealed partial class ProcessCluster
{
    private bool _isLaunched;

    /// <summary>
    /// Starts four nodes with scripts/launch.sh and waits for the script to exit. This method does not connect a client.
    /// </summary>
    /// <param name="respPorts">The RESP port of each node.</param>
    /// <exception cref="SetupException">The script failed.</exception>
    public static async Task<ProcessCluster> LaunchAsync(int[] respPorts)
    {
        var cluster = new ProcessCluster(new ProcessClusterOptions { RespPorts = respPorts }) { _isLaunched = true };
        ServerProcess.CleaningUp += cluster.RunKillScript;
        try
        {
            var launch = await Command.RunAsync(cluster.Script("launch.sh"));
            return launch.ExitCode == 0 ? cluster : throw new SetupException($"scripts/launch.sh: {launch}");
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    private async Task KillLaunchedNodesAsync()
    {
        if (!_isLaunched)
            return;
        await Task.Run(RunKillScript);
        ServerProcess.CleaningUp -= RunKillScript;
        _isLaunched = false;
    }

    private void RunKillScript() => Command.Run(Script("kill.sh", "-9"));

    private ProcessStartInfo Script(string name, params string[] arguments)
    {
        var info = Command.Program(Path.Combine(Command.Root, "scripts", name), arguments);
        info.Environment["FIRECLOUD_SERVERS"] = string.Join(' ', Addresses);
        info.Environment["FIRECLOUD_VOTES"] = "";
        info.Environment["FIRECLOUD_RESP_PORTS"] = string.Join(' ', _options.RespPorts!);
        info.Environment["FIRECLOUD_STATE"] = RootDirectory;
        info.Environment["FIRECLOUD_SETTINGS"] = "";
        return info;
    }
}
