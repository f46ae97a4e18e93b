// Attributes for tests that need a non-.NET Redis client library. If the library is missing, the test is skipped with a message
// that names the library.
using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Marks a test that needs the redis-py client from the Debian package python3-redis.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class PythonRedisFactAttribute : FactAttribute
{
    /// <summary>The path of the system Python interpreter, which can import the Python packages that Debian installs.</summary>
    public const string Python = "/usr/bin/python3";

    private static readonly string? SkipReason = Programs.GetFailureReason(Python, "-I", "-c", "import redis") is { } reason
        ? $"The Python Redis client is not installed. Install the Debian package python3-redis, or run scripts/test.sh. {reason}"
        : null;

    public PythonRedisFactAttribute() => Skip = SkipReason;
}

/// <summary>Marks a test that needs npm packages. On first use, npm installs them into the Clients directory.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class NodeRedisTheoryAttribute : TheoryAttribute
{
    public static readonly string ClientsDirectory = Path.Combine(Command.Root, "Firecloud.IntegrationTests/Resp/Clients");

    private static readonly string? SkipReason = GetSkipReason();

    public NodeRedisTheoryAttribute() => Skip = SkipReason;

    private static string? GetSkipReason()
    {
        if (Programs.GetFailureReason("node", "--version") is { } nodeError)
            return $"Node.js is not installed. Install the Debian packages nodejs and npm. {nodeError}";
        // npm writes this file at the end of an installation. A missing file has a modification time in the year 1601.
        var installed = File.GetLastWriteTimeUtc(Path.Combine(ClientsDirectory, "node_modules", ".package-lock.json"));
        if (installed >= File.GetLastWriteTimeUtc(Path.Combine(ClientsDirectory, "package-lock.json")))
            return null;
        return Programs.GetFailureReason("npm", "ci", "--prefix", ClientsDirectory) is { } reason
            ? $"'npm ci' failed to install the packages in Firecloud.IntegrationTests/Resp/Clients: {reason}"
            : null;
    }
}

internal static class Programs
{
    /// <summary>Runs a program to check that it is installed and works.</summary>
    /// <returns>Null if the program exited with code 0; otherwise, its error message on a single line.</returns>
    public static string? GetFailureReason(string program, params string[] arguments)
    {
        try
        {
            var run = Command.Run(Command.Program(program, arguments));
            return run.ExitCode == 0 ? null : $"{program}: {run.Errors.Trim().ReplaceLineEndings("; ")}";
        }
        catch (Exception e) when (e is SetupException or TimeoutException)
        {
            return e.Message;
        }
    }
}
