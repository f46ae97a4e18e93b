// ClientFactAttributes.cs - tests that need a client library of another language: where it is missing they are skipped, and say
// what is.
using Xunit;

namespace Firecloud.IntegrationTests.Resp;

/// <summary>Needs Python's client, from Debian.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class PythonRedisFactAttribute : FactAttribute
{
    /// <summary>Debian's own Python, which has Debian's packages.</summary>
    public const string Python = "/usr/bin/python3";

    private static readonly string? Missing = Programs.WhyNot(Python, "-I", "-c", "import redis") is { } why
        ? $"Python's redis client is missing: scripts/test.sh installs it where it can (Debian: python3-redis). {why}"
        : null;

    public PythonRedisFactAttribute() => Skip = Missing;
}

/// <summary>Needs node-redis, which npm brings into the folder Clients the first time.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class NodeRedisTheoryAttribute : TheoryAttribute
{
    private static readonly string? Missing = FindMissing();

    public NodeRedisTheoryAttribute() => Skip = Missing;

    private static string? FindMissing()
    {
        var folder = Path.Combine(Command.Root, "Firecloud.IntegrationTests/Resp/Clients");
        if (Programs.WhyNot("node", "--version") is { } noNode)
            return $"node is missing; install it (Debian: nodejs, npm). {noNode}";
        if (Directory.Exists(Path.Combine(folder, "node_modules", "redis")))
            return null;
        return Programs.WhyNot("npm", "ci", "--prefix", folder) is { } why
            ? $"node-redis can't be installed by 'npm ci' in Firecloud.IntegrationTests/Resp/Clients: {why}"
            : null;
    }
}

internal static class Programs
{
    /// <summary>Runs a program.</summary>
    /// <returns>Null where it ended well; else what it said, in a line.</returns>
    public static string? WhyNot(string program, params string[] arguments)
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
