using System.ComponentModel;
using System.Diagnostics;
using System.Text;
using CliWrap;

namespace Firecloud.TestSupport.Processes;

/// <summary>The result of a process that has exited.</summary>
/// <param name="ExitCode">The exit code of the process.</param>
/// <param name="Output">The text that the process wrote to standard output.</param>
/// <param name="Errors">The text that the process wrote to standard error.</param>
internal sealed record ProcessResult(int ExitCode, string Output, string Errors)
{
    /// <summary>Returns the exit code and both output streams, for use in assertion messages.</summary>
    public override string ToString() => $"exit code {ExitCode}\n{Output}{Errors}";
}

/// <summary>Builds commands and runs them to completion with CliWrap.</summary>
internal static class Command
{
    private static readonly TimeSpan DefaultTimeout = TimeSpan.FromMinutes(2);

    /// <summary>The path of Firecloud.Host.dll: the value of FIRECLOUD_DLL, or the copy next to the running assembly.</summary>
    public static string HostDll { get; } =
        Environment.GetEnvironmentVariable("FIRECLOUD_DLL") ?? Path.Combine(AppContext.BaseDirectory, "Firecloud.Host.dll");

    /// <summary>Gets the repository root, which is the directory that contains Firecloud.sln.</summary>
    public static string Root { get; } = FindRoot();

    /// <summary>Creates a command that runs Firecloud.Host with the given arguments.</summary>
    public static ProcessStartInfo Host(params string[] arguments) => Dotnet(HostDll, arguments);

    /// <summary>Creates a command that runs a .NET assembly with the given arguments.</summary>
    public static ProcessStartInfo Dotnet(string dll, params string[] arguments) => Program("dotnet", [dll, .. arguments]);

    public static ProcessStartInfo Program(string name, params string[] arguments) =>
        new(name, arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            WorkingDirectory = Path.GetTempPath(),
            // This variable of tests.runsettings would slow down the start of a short-lived process.
            Environment = { ["DOTNET_TC_CallCountingDelayMs"] = null },
        };

    /// <summary>Creates a command that sends a signal with the shell's builtin, because minimal systems lack /bin/kill.</summary>
    public static ProcessStartInfo Kill(params string[] arguments) => Program("sh", ["-c", "kill \"$@\"", "kill", .. arguments]);

    /// <summary>Returns true if a program is installed.</summary>
    public static bool IsInstalled(string program) => Find(program) is not null;

    /// <summary>
    /// Returns the path of a program in PATH, the sbin directories or the user's .NET tools, or null if it is not found.
    /// </summary>
    public static string? Find(string program) =>
        $"{Environment.GetEnvironmentVariable("PATH")}:/usr/sbin:/sbin:{Environment.GetEnvironmentVariable("HOME")}/.dotnet/tools"
            .Split(':')
            .Select(directory => Path.Combine(directory, program))
            .FirstOrDefault(File.Exists);

    /// <summary>Adds variables to the environment of a command and returns that command.</summary>
    public static ProcessStartInfo WithEnvironment(this ProcessStartInfo info, IEnumerable<KeyValuePair<string, string>> values)
    {
        foreach (var (name, value) in values)
            info.Environment[name] = value;
        return info;
    }

    /// <summary>Runs a command to completion and captures its output.</summary>
    /// <param name="info">The command to run.</param>
    /// <param name="input">The text to write to the command's standard input.</param>
    /// <param name="maxDuration">The timeout after which the process tree is killed. The default is two minutes.</param>
    /// <exception cref="SetupException">The program is not installed.</exception>
    /// <exception cref="TimeoutException">The timeout expired. The message contains the output so far.</exception>
    public static async Task<ProcessResult> RunAsync(ProcessStartInfo info, string input = "", TimeSpan? maxDuration = null)
    {
        var (output, errors) = (new StringBuilder(), new StringBuilder());
        var timeout = maxDuration ?? DefaultTimeout;
        using var expired = new CancellationTokenSource(timeout);
        try
        {
            var result = await Execute(
                info,
                PipeSource.FromString(input, Encoding.UTF8),
                PipeTarget.ToStringBuilder(output, Encoding.UTF8),
                PipeTarget.ToStringBuilder(errors, Encoding.UTF8),
                kill: expired.Token
            );
            return new ProcessResult(result.ExitCode, output.ToString(), errors.ToString());
        }
        catch (OperationCanceledException)
        {
            var commandLine = $"{info.FileName} {string.Join(' ', info.ArgumentList)}";
            throw new TimeoutException($"{commandLine} did not exit within {timeout.TotalSeconds} s.\n{output}{errors}");
        }
    }

    /// <summary>Runs a command synchronously, for callers that cannot await, such as constructors.</summary>
    public static ProcessResult Run(ProcessStartInfo info) => Task.Run(() => RunAsync(info)).GetAwaiter().GetResult();

    /// <summary>Starts a command. The task completes when the process has exited and its output has been read.</summary>
    /// <exception cref="SetupException">The program is not installed.</exception>
    public static CommandTask<CommandResult> Execute(
        ProcessStartInfo info,
        PipeSource input,
        PipeTarget output,
        PipeTarget errors,
        Action<Process>? started = null,
        CancellationToken kill = default
    )
    {
        // CliWrap merges these variables into the inherited environment. To remove an inherited variable, set it to null
        // explicitly.
        var environment = new Dictionary<string, string?>(info.Environment);
        foreach (string inherited in Environment.GetEnvironmentVariables().Keys)
            environment.TryAdd(inherited, null);
        try
        {
            return Cli.Wrap(info.FileName)
                .WithArguments(info.ArgumentList)
                .WithWorkingDirectory(info.WorkingDirectory)
                .WithEnvironmentVariables(environment)
                .WithValidation(CommandResultValidation.None)
                .WithStandardInputPipe(input)
                .WithStandardOutputPipe(output)
                .WithStandardErrorPipe(errors)
                .ExecuteAsync(null, started, kill, CancellationToken.None);
        }
        catch (Win32Exception e)
        {
            throw new SetupException(
                $"{info.FileName} could not be started: {e.GetBaseException().Message}. Install the program."
            );
        }
    }

    private static string FindRoot()
    {
        var directory = AppContext.BaseDirectory;
        while (!File.Exists(Path.Combine(directory, "Firecloud.sln")))
            directory = Path.GetDirectoryName(directory)!;
        return directory;
    }
}
