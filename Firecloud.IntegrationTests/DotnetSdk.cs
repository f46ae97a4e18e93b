using System.Diagnostics;
using System.Runtime.InteropServices;
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests;

/// <summary>Runs commands that invoke the .NET SDK from within a test.</summary>
internal static class DotnetSdk
{
    private static readonly TimeSpan Timeout = TimeSpan.FromMinutes(8);

    // Concurrent builds of the repository would overwrite each other's files in obj/.
    private static readonly SemaphoreSlim RepositoryLock = new(1);

    /// <summary>Runs a command that builds projects outside the solution.</summary>
    public static Task<ProcessResult> RunAsync(ProcessStartInfo info)
    {
        // Remove the MSBuild environment variables that this process inherited from "dotnet test".
        var inherited = info.Environment.Keys.Where(name => name.StartsWith("MSBUILD", StringComparison.OrdinalIgnoreCase));
        foreach (var name in inherited.ToList())
            info.Environment.Remove(name);
        info.Environment["MSBUILDDISABLENODEREUSE"] = "1";
        // Aspire runs the SDK's dnx command, which a link to dotnet alone does not put on the path.
        var sdk = Path.GetFullPath(Path.Combine(RuntimeEnvironment.GetRuntimeDirectory(), "../../.."));
        info.Environment["PATH"] += Path.PathSeparator + sdk;
        info.Environment["ASPIRE_CLI_TELEMETRY_OPTOUT"] = "1";
        return Command.RunAsync(info, maxDuration: Timeout);
    }

    /// <summary>Runs scripts/pack.sh for this machine's platform, and asserts that it succeeds.</summary>
    public static async Task PackAsync(string kind, string directory, params string[] options)
    {
        var script = Path.Combine(Command.Root, "scripts", "pack.sh");
        var packed = await RunInRepositoryAsync(Command.Program(script, ["--kinds", kind, .. options, directory]));
        Assert.True(packed.ExitCode == 0, $"{packed}");
    }

    /// <summary>Runs a command that builds or publishes projects of the solution. Such commands run one at a time.</summary>
    public static async Task<ProcessResult> RunInRepositoryAsync(ProcessStartInfo info)
    {
        info.WorkingDirectory = Command.Root;
        await RepositoryLock.WaitAsync();
        try
        {
            return await RunAsync(info);
        }
        finally
        {
            RepositoryLock.Release();
        }
    }
}
