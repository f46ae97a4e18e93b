using System.Diagnostics;
using System.Runtime.Versioning;
using Firecloud.Host;
using Xunit;

namespace Firecloud.Tests.Commands;

public sealed class StartupProfileTests : IDisposable
{
    private readonly string _home = Directory.CreateTempSubdirectory("firecloud-profile").FullName;
    private readonly List<string?> _replayed = [];

    private string Cache => Path.Join(_home, ".cache", "firecloud");

    public void Dispose() => Directory.Delete(_home, recursive: true);

    [LinuxFact]
    public void StartupProfile_replays_the_last_recording_of_the_same_command()
    {
        Start("get", "first")!.Dispose();
        Start("put", "other")!.Dispose();
        Start("get", "second")!.Dispose();
        Start("get", "third")!.Dispose();
        Assert.Equal([null, null, "first", "second"], _replayed);
        Assert.Equal(["get.profile", "put.profile"], Directory.GetFiles(Cache).Select(Path.GetFileName).Order());
    }

    [LinuxFact]
    public void StartupProfile_keeps_one_complete_recording_when_commands_overlap()
    {
        Start("get", "old")!.Dispose();
        using (Start("get", "outer"))
            Start("get", "inner")!.Dispose();
        Assert.Equal([null, "old", null], _replayed);
        Assert.Equal("outer", File.ReadAllText(Assert.Single(Directory.GetFiles(Cache))));
    }

    [LinuxFact]
    public void StartupProfile_leaves_no_file_when_the_process_does_not_finish()
    {
        Start("get", "damaged")!.Dispose();
        Assert.NotNull(Start("get", "never written"));
        Assert.Empty(Directory.GetFiles(Cache));
    }

    [LinuxFact]
    public void StartupProfile_prefers_the_configured_cache_directory()
    {
        Start("get", "recording", configuredCache: _home)!.Dispose();
        Assert.True(File.Exists(Path.Join(_home, "firecloud", "get.profile")));
    }

    [LinuxFact, SupportedOSPlatform("linux")]
    public void StartupProfile_is_disabled_when_there_is_no_private_cache_directory()
    {
        Assert.Null(StartupProfile.Start("get", _ => null, _replayed.Add));
        Assert.Null(Start("get", "", configuredCache: "/dev/null"));
        Assert.Null(Start("get", "", configuredCache: Path.Join(_home, "missing", "cache")));
        File.SetUnixFileMode(Directory.CreateDirectory(Cache).FullName, (UnixFileMode)0b111_111_111);
        Assert.Null(Start("get", ""));
        Assert.Empty(_replayed);
    }

    [LinuxFact]
    public async Task StartupProfile_is_disabled_when_the_cache_belongs_to_another_user()
    {
        // Only root can change a directory's owner. For other users, the test uses /tmp, which belongs to root.
        var foreign = Environment.IsPrivilegedProcess ? _home : "/tmp";
        if (Environment.IsPrivilegedProcess)
        {
            using var chown = Process.Start("chown", ["65534", foreign]);
            await chown.WaitForExitAsync();
        }
        Assert.Null(Start("get", "", configuredCache: foreign));
        Assert.Empty(Directory.GetFileSystemEntries(_home));
    }

    // Starts a startup profile with a fake .NET runtime, which remembers the profile that it loads and writes the given
    // recording.
    private StartupProfile? Start(string command, string recording, string? configuredCache = null)
    {
        var file = "";
        return StartupProfile.Start(command, name => name == "HOME" ? _home : configuredCache, UseProfile);

        void UseProfile(string? path)
        {
            if (path is null)
                File.WriteAllText(file, recording);
            else
                _replayed.Add(File.Exists(file = path) ? File.ReadAllText(path) : null);
        }
    }
}
