using System.Net.Sockets;
using System.Text.RegularExpressions;
using Firecloud.TestSupport.Processes;
using Firecloud.Transport.Sockets;
using Xunit;

namespace Firecloud.Tests;

/// <summary>Detects portability problems that would cause failures only on macOS or Windows.</summary>
public sealed class PortabilityTests
{
    // A line may use a program that macOS lacks if its script checks for that program with "command -v".
    [Theory]
    [InlineData(@"\[-\d+\]\}", "${a[-1]}", "Compute the index from the length.")]
    [InlineData(@"\b(mapfile|readarray|coproc|globstar|inherit_errexit|BASHPID|EPOCH\w+)\b", "mapfile a", "Bash 3.2 lacks it.")]
    [InlineData(@"\b(declare|local) -\w*[Agnlu]|\bwait -n|\[\[ -v ", "local -A a", "Bash 3.2 lacks this option.")]
    [InlineData(@"\$\{\w+(,|\^|@\w)|&>>|\|&|;;?&", "${a,,}", "Bash 3.2 lacks this syntax.")]
    [InlineData(@"\brealpath\b|\breadlink -", "realpath -m a", "Use absolute_path.")]
    [InlineData(
        @"(?<![-\w$])(?<program>flock|setsid|sha256sum|md5sum|nproc|tac|timeout(?= [-\d""$]))\b",
        "timeout 5 a",
        "macOS lacks it."
    )]
    [InlineData(
        @"(?<![-\w])(sed -\w*[ir]|stat -|date -d|grep -\w*P|du -\w*b|head -n -|find .* -printf)",
        "sed -i a",
        "BSD differs."
    )]
    [InlineData(@"\b(cp|mv|rm|mkdir|mktemp|touch) --\w|\btar .*--(sort|mtime|transform)", "tar --sort=name", "BSD lacks it.")]
    [InlineData(@"\bsed [^|]*\\[bstw+?]", @"sed 's/\s//'", "BSD sed lacks this escape sequence.")]
    public void Scripts_use_only_Bash_3_and_the_tools_of_macOS(string pattern, string example, string remedy)
    {
        Assert.Matches(pattern, example);
        foreach (var file in Directory.GetFiles(Path.Combine(Command.Root, "scripts")))
        {
            var code = Regex.Replace(File.ReadAllText(file), @"(?m)^\s*#.*", "");
            foreach (var match in code.Split('\n').SelectMany(line => Regex.Matches(line, pattern)))
            {
                var program = match.Groups["program"];
                var isChecked = program.Success && code.Contains($"command -v {program.Value}", StringComparison.Ordinal);
                Assert.True(isChecked, $"{Path.GetFileName(file)} uses '{match.Value}'. {remedy}");
            }
        }
    }

    [Fact]
    public void UdpSocket_reduces_a_buffer_size_that_the_kernel_refuses()
    {
        var (granted, refusal) = (0, new SocketException((int)SocketError.NoBufferSpaceAvailable));
        UdpSocket.SetLargestAccepted(8 << 20, bytes => granted = bytes <= 3 << 20 ? bytes : throw refusal);
        Assert.Equal(2 << 20, granted);
        Assert.Throws<SocketException>(() => UdpSocket.SetLargestAccepted(8 << 20, _ => throw refusal));
    }
}
