// Tests the reserve file, which preallocates disk space so that the store can release it when the disk is almost full.
using Firecloud.Protocol.Model;
using Firecloud.Storage;
using Xunit;

namespace Firecloud.Tests.Storage;

public sealed class DiskSpaceTests : IDisposable
{
    private const long WriteBufferBytes = 1 << 20;
    private const long ReserveBytes = 4 << 20;
    private readonly string _directory = Directory.CreateTempSubdirectory("firecloud-space-").FullName;

    // The number of free bytes on the simulated disk when the reserve file does not exist.
    private long _freeBytesWithoutReserve = 100 << 20;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    private bool HasReserve => File.Exists(Path.Combine(_directory, DiskSpace.ReserveFileName));

    private long FreeBytes => Math.Max(0, _freeBytesWithoutReserve - (HasReserve ? ReserveBytes : 0));

    [Fact]
    public void DiskSpace_keeps_the_reserve_file_while_enough_space_is_free()
    {
        var space = Open();
        Assert.Equal((false, false, true, FreeBytes), (space.IsFull, space.IsExhausted, HasReserve, space.FreeBytes));
        Assert.Equal(ReserveBytes, new FileInfo(Path.Combine(_directory, DiskSpace.ReserveFileName)).Length);
    }

    [Fact]
    public void DiskSpace_deletes_the_reserve_file_when_less_than_three_write_buffers_of_space_is_free()
    {
        var space = Open();
        _freeBytesWithoutReserve = ReserveBytes + 3 * WriteBufferBytes;
        space.Refresh(0);
        Assert.False(space.IsFull);
        // The free space is exactly at the threshold of three write buffers, so a one-byte write makes the disk count as full.
        space.Refresh(1);
        Assert.Equal(
            (true, false, false, ReserveBytes + 3 * WriteBufferBytes),
            (space.IsFull, space.IsExhausted, HasReserve, space.FreeBytes)
        );
    }

    [Fact]
    public void DiskSpace_recreates_the_reserve_file_only_when_enough_space_would_remain_free()
    {
        var space = Open();
        _freeBytesWithoutReserve = 0;
        space.Refresh(0);
        Assert.Equal((true, true), (space.IsFull, space.IsExhausted));
        _freeBytesWithoutReserve = ReserveBytes + 6 * WriteBufferBytes - 1;
        space.Refresh(0);
        Assert.Equal((true, false, false), (space.IsFull, space.IsExhausted, HasReserve));
        _freeBytesWithoutReserve++;
        space.Refresh(0);
        Assert.Equal((false, false, true, 6 * WriteBufferBytes), (space.IsFull, space.IsExhausted, HasReserve, space.FreeBytes));
    }

    [Fact]
    public void DiskSpace_applies_hysteresis_when_it_reports_that_space_is_exhausted()
    {
        var space = Open();
        var exhaustedStates = new List<bool>();
        foreach (
            var freeBytes in new[]
            {
                2 * WriteBufferBytes,
                2 * WriteBufferBytes - 1,
                3 * WriteBufferBytes - 1,
                3 * WriteBufferBytes,
                2 * WriteBufferBytes,
            }
        )
        {
            _freeBytesWithoutReserve = freeBytes;
            space.Refresh(0);
            exhaustedStates.Add(space.IsExhausted);
        }
        Assert.Equal([false, true, true, false, false], exhaustedStates);
        space.Refresh(1);
        Assert.True(space.IsExhausted);
    }

    [Fact]
    public void DiskSpace_recreates_a_reserve_file_that_is_incomplete_or_has_the_wrong_size()
    {
        File.WriteAllBytes(Path.Combine(_directory, DiskSpace.ReserveFileName), new byte[10]);
        File.WriteAllBytes(Path.Combine(_directory, DiskSpace.TemporaryFileName), new byte[10]);
        var space = Open();
        Assert.False(space.IsFull);
        Assert.Equal(ReserveBytes, new FileInfo(Path.Combine(_directory, DiskSpace.ReserveFileName)).Length);
        Assert.False(File.Exists(Path.Combine(_directory, DiskSpace.TemporaryFileName)));
        _freeBytesWithoutReserve = 0;
        Assert.True(Open().IsFull);
        Assert.False(HasReserve);
    }

    [Fact]
    public void DiskSpace_keeps_enough_space_for_a_compaction_that_is_larger_than_the_reserve()
    {
        var space = Open();
        space.ExpectCompaction(ReserveBytes + 10 * WriteBufferBytes);
        Assert.Equal(FreeBytes - 13 * WriteBufferBytes, space.HeadroomBytes);

        _freeBytesWithoutReserve = ReserveBytes + 13 * WriteBufferBytes - 1;
        space.Refresh(0);
        space.Refresh(0);
        Assert.Equal((true, 0), (space.IsFull, space.HeadroomBytes));

        space.ExpectCompaction(0);
        space.Refresh(0);
        Assert.False(space.IsFull);
    }

    [Fact]
    public void DiskSpace_keeps_the_space_of_parallel_compactions_free_without_adding_it_to_the_budget()
    {
        const long parallelBytes = 8 * WriteBufferBytes;
        var space = new DiskSpace(_directory, ReserveBytes, WriteBufferBytes, parallelBytes, () => FreeBytes);
        _freeBytesWithoutReserve = ReserveBytes + 3 * WriteBufferBytes + parallelBytes;
        space.Refresh(0);
        Assert.False(space.IsFull);

        space.Refresh(1);

        Assert.Equal((true, false), (space.IsFull, space.IsExhausted));
        Assert.Equal(ReserveBytes / 2, space.MeasureBudget(0, bufferedBytes: 0, isCompacting: false).ValueBytes);
    }

    [Fact]
    public void Budget_counts_buffered_writes_but_not_the_output_of_a_running_compaction()
    {
        _freeBytesWithoutReserve = ReserveBytes + 3 * WriteBufferBytes;
        var space = Open();
        Assert.Equal(ReserveBytes / 2, space.MeasureBudget(0, bufferedBytes: 0, isCompacting: false).ValueBytes);
        Assert.Equal(new ReserveBudget(0, ReserveBytes / 4), space.MeasureBudget(0, ReserveBytes / 2, isCompacting: false));

        _freeBytesWithoutReserve -= ReserveBytes;
        space.Refresh(0);

        Assert.Equal(ReserveBytes / 2, space.MeasureBudget(0, bufferedBytes: 0, isCompacting: true).ValueBytes);
        Assert.True(space.MeasureBudget(0, bufferedBytes: 0, isCompacting: false).IsSpent);
    }

    [Fact]
    public void Blob_files_keep_no_garbage_when_the_reserve_has_no_budget()
    {
        Assert.Equal(0, GetCutoff(isUrgent: false));
        Assert.NotEqual(0, GetCutoff(isUrgent: true));

        static double GetCutoff(bool isUrgent) =>
            BlobCollector.GetAgeCutoff(
                100,
                Enumerable.Repeat(30L << 20, 100),
                3000L << 20,
                100 << 20,
                200 << 20,
                0,
                isCollecting: false,
                isUrgent
            );
    }

    private DiskSpace Open() => new(_directory, ReserveBytes, WriteBufferBytes, parallelCompactionBytes: 0, () => FreeBytes);
}
