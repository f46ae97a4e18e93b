using System.ComponentModel;
using System.Diagnostics;

namespace Firecloud.Testing;

/// <summary>A process that ran to its end.</summary>
/// <param name="ExitCode">What it returned.</param>
/// <param name="Output">What it printed.</param>
/// <param name="Errors">What it printed to the error stream.</param>
internal sealed record Finished(int ExitCode, string Output, string Errors)
{
    /// <summary>Both streams, for messages of failing tests.</summary>
    public override string ToString() => $"exit code {ExitCode}\n{Output}{Errors}";
}

/// <summary>Runs processes to their end; none outlives its time.</summary>
internal static class Command
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(60);

    /// <summary>The node's program: what FIRECLOUD_DLL names, or that beside the running one, of the same build.</summary>
    public static string HostDll { get; } =
        Environment.GetEnvironmentVariable("FIRECLOUD_DLL") ?? Path.Combine(AppContext.BaseDirectory, "Firecloud.Host.dll");

    /// <summary>The folder with Firecloud.sln.</summary>
    public static string Root { get; } = FindRoot();

    /// <summary>Firecloud.Host with these arguments.</summary>
    public static ProcessStartInfo Host(params string[] arguments) => Of(HostDll, arguments);

    /// <summary>A program of .NET with these arguments.</summary>
    public static ProcessStartInfo Of(string dll, params string[] arguments) => Program("dotnet", [dll, .. arguments]);

    public static ProcessStartInfo Program(string name, params string[] arguments) =>
        new(name, arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            WorkingDirectory = Path.GetTempPath(),
        };

    /// <summary>Whether a program is installed.</summary>
    public static bool IsInstalled(string program) => Find(program) is not null;

    /// <summary>
    /// Where a program is: in PATH, where the administrator's are, or among the user's tools of .NET; null where it is nowhere.
    /// </summary>
    public static string? Find(string program) =>
        $"{Environment.GetEnvironmentVariable("PATH")}:/usr/sbin:/sbin:{Environment.GetEnvironmentVariable("HOME")}/.dotnet/tools"
            .Split(':')
            .Select(folder => Path.Combine(folder, program))
            .FirstOrDefault(File.Exists);

    /// <summary>Runs a process to its end.</summary>
    /// <param name="info">What to run.</param>
    /// <param name="input">What it reads.</param>
    /// <param name="patience">When it is ended; null for a minute.</param>
    public static async Task<Finished> RunAsync(ProcessStartInfo info, string input = "", TimeSpan? patience = null)
    {
        using var process = Start(info);
        using var late = new CancellationTokenSource(patience ?? Patience);
        try
        {
            var output = process.StandardOutput.ReadToEndAsync(late.Token);
            var errors = process.StandardError.ReadToEndAsync(late.Token);
            await process.StandardInput.WriteAsync(input);
            process.StandardInput.Close();
            await process.WaitForExitAsync(late.Token);
            return new Finished(process.ExitCode, await output, await errors);
        }
        catch (OperationCanceledException)
        {
            process.Kill(entireProcessTree: true);
            throw new TimeoutException(
                $"{info.FileName} {string.Join(' ', info.ArgumentList)} did not end within {(patience ?? Patience).TotalSeconds} s."
            );
        }
    }

    private static Process Start(ProcessStartInfo info)
    {
        try
        {
            return Process.Start(info)!;
        }
        catch (Win32Exception e)
        {
            throw new SetupException($"{info.FileName} can't be run: {e.Message}. Install it.");
        }
    }

    private static string FindRoot()
    {
        var folder = AppContext.BaseDirectory;
        while (!File.Exists(Path.Combine(folder, "Firecloud.sln")))
            folder = Path.GetDirectoryName(folder)!;
        return folder;
    }
}
